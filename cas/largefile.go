package cas

import (
	"errors"
	"fmt"

	"skerry.internal/cas/internal/chunking"
)

const (
	// rememberFrom is the size in bytes from which a file's content is
	// remembered, so that reading it again after a change is fast.
	rememberFrom = 32 << 20
	// stateEvery is about how many bytes lie between two states of the whole
	// file's hash that are remembered.
	stateEvery = 32 << 20
)

// readLarge stores a file that is kept in chunks. was is the chunk list that
// the file had when it was read last, or zero.
func (w *walker) readLarge(n *node, fd int, h chunking.Holes, was Digest) (int64, error) {
	if n.id.size < w.store.cfg.rememberFrom && !h.Sparse {
		return w.readChunks(n, fd)
	}
	size, err := w.readStream(n, fd, h, was)
	if errors.Is(err, chunking.ErrMemoryStale) {
		n.file = nil
		return w.readChunks(n, fd)
	}
	return size, err
}

// readChunks reads the file from its start to its end.
func (w *walker) readChunks(n *node, fd int) (int64, error) {
	buf := largeBuffers.Get().(*[2 * ChunkedFrom]byte)
	defer largeBuffers.Put(buf)
	pipe := chunking.NewPipe(w.store.cfg.Workers, chunking.NewWholeHash(), nil, w.putChunk)
	list, err := pipe.CutInto(&fdReader{w: w, fd: fd, length: n.id.size}, buf[:])
	if err != nil {
		return 0, err
	}
	return w.putList(n, list)
}

// putChunk stores a chunk, which was read anew or is remembered.
func (w *walker) putChunk(j *chunking.Job) error {
	if j.Known {
		if w.store.hit(Digest{j.Digest}, roleBlob) {
			return nil
		}
		if got := DigestOf(j.Chunk()); got.sum != j.Digest { // it goes to the store again, hence make sure
			return fmt.Errorf("remembered chunk %s is %s: %w", j.Digest, got, chunking.ErrMemoryStale)
		}
	}
	return asStoreError(w.put(KindBlob, Digest{j.Digest}, j.Chunk()))
}

func (w *walker) putList(n *node, list *chunking.List) (int64, error) {
	n.digest = Digest{list.Whole}
	content := list.Marshal()
	n.file = &fileExtra{chunks: DigestOf(content)}
	return list.Size, asStoreError(w.put(KindChunkList, n.file.chunks, content))
}

// readStream reads the file with the help of what is remembered of it and of
// its holes. errMemoryStale means that it is to be read without.
func (w *walker) readStream(n *node, fd int, h chunking.Holes, was Digest) (int64, error) {
	memories := w.store.caches.memories
	var key *chunking.MACKey
	if n.id.size >= w.store.cfg.rememberFrom {
		key = memories.key()
	}
	s := &chunking.Stream{Stopped: w.stop, FD: fd, Size: n.id.size, Holes: h, Key: key}
	whole := chunking.WholeHash{Reread: s.Reread}
	if key != nil {
		s.Memory, whole.Every = memories.load(was), w.store.cfg.stateEvery
		whole.Memory = s.Memory
	}
	pipe := chunking.NewPipe(w.store.cfg.Workers, whole, key, w.putChunk)
	s.Start(w.store.cfg.Workers)
	list, err := pipe.Finish((&chunking.Cutter{Stream: s, Pipe: pipe}).Run())
	s.Close()
	if err != nil {
		return 0, err
	}
	size, err := w.putList(n, list)
	if err == nil && key != nil {
		memories.keep(pipe.Memory(n.file.chunks.sum, list), s.Memory)
	}
	return size, err
}

const (
	// ChunkedFrom is the size from which files are stored in chunks.
	ChunkedFrom = chunking.ChunkedFrom
	// AverageChunk is the average size of a chunk.
	AverageChunk = chunking.AverageChunk
)

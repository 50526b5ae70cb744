package chunking

import (
	"crypto/sha256"
	"encoding"
	"errors"
	"hash"

	"skerry.internal/cas/internal/object"
)

// ErrMemoryStale means that what was remembered of a file and what is read of it do not
// go together, for instance since it changes. It is to be read without.
var ErrMemoryStale = errors.New("the file is not as it was a moment ago")

// WholeHash makes the digest of a whole file of its chunks. As long as they
// are the remembered ones from the file's start, it only counts; from the
// first other one on it hashes, beginning at the last remembered state.
type WholeHash struct {
	Memory *Memory
	// Reread returns remembered chunk i, which the file held when it was
	// read a moment ago.
	Reread func(i int) ([]byte, error)
	Every  int64 // bytes between two states that are kept; 0: none are

	hash   hash.Hash // nil as long as it only counts
	chunks int
	since  int64 // bytes since the last state
	mids   []MidState
}

// add takes the next chunk.
func (w *WholeHash) add(j *Job) error {
	if w.hash == nil && w.remembered(j) {
		w.chunks++
		return nil
	}
	if err := w.resume(); err != nil {
		return err
	}
	w.write(j.Chunk(), w.chunks+1)
	w.chunks++
	return nil
}

// remembered reports whether the job is of the chunk that the file had here.
func (w *WholeHash) remembered(j *Job) bool {
	if w.Memory == nil || !j.Known || w.chunks >= len(w.Memory.List.Chunks) {
		return false
	}
	ref := &w.Memory.List.Chunks[w.chunks]
	return ref.Digest == j.Digest && ref.Size == int64(j.size)
}

// resume begins to hash, with the chunks counted so far.
func (w *WholeHash) resume() error {
	if w.hash != nil {
		return nil
	}
	w.mids, w.hash = w.Memory.resumeAt(w.chunks)
	from := 0
	if len(w.mids) > 0 {
		from = w.mids[len(w.mids)-1].Chunks
	}
	for i := from; i < w.chunks; i++ {
		b, err := w.Reread(i)
		if err != nil {
			return err
		}
		w.write(b, i+1)
	}
	return nil
}

// write hashes a chunk and keeps the state now and then; n is how many chunks
// are hashed after it.
func (w *WholeHash) write(b []byte, n int) {
	w.hash.Write(b)
	if w.since += int64(len(b)); w.Every == 0 || w.since < w.Every {
		return
	}
	if state, err := w.hash.(encoding.BinaryMarshaler).MarshalBinary(); err == nil {
		w.mids = append(w.mids, MidState{n, state})
	}
	w.since = 0
}

// sum ends the hash.
func (w *WholeHash) sum() (d object.Digest, err error) {
	if w.hash == nil && w.Memory != nil && w.chunks == len(w.Memory.List.Chunks) {
		w.mids = w.Memory.Mids
		return w.Memory.List.Whole, nil
	}
	if err := w.resume(); err != nil {
		return d, err
	}
	w.hash.Sum(d[:0])
	return d, nil
}

func NewWholeHash() WholeHash { return WholeHash{hash: sha256.New()} }

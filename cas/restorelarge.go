package cas

import (
	"os"

	"skerry.internal/cas/internal/chunking"
)

// writeLarge fills the empty file fd with several goroutines, and returns how many
// bytes it wrote. It prefers the file of the same path and size in CloneFrom to the
// store, because a MAC is much cheaper to check than a digest.
func (r *restorer) writeLarge(fd int, d *restoreDir, x *Entry, list *chunking.List) (int64, error) {
	m := &mender{restorer: r, fd: fd, list: list}
	if r.opt.CloneFrom != "" {
		if from, size := r.source.open(d.path(x.Name)); from >= 0 {
			similar := os.NewFile(uintptr(from), x.Name)
			defer similar.Close()
			if m.memory = r.store.caches.memories.load(x.Chunks); m.memory != nil && size == x.Size {
				m.similar = similar
			}
		}
	}
	err := m.run()
	return m.wrote.Load(), err
}

// copySimilar writes chunk i if the similar file has it. The bytes are checked in a
// private buffer, so that file can change at any time.
func (m *mender) copySimilar(i int) (copied bool, err error) {
	ref := m.list.Chunks[i]
	if m.similar == nil || ref.Size > chunking.StoreMaxChunk {
		return false, nil
	}
	buf := chunking.Buffers.Get().(*chunking.Buffer)
	defer chunking.Buffers.Put(buf)
	b := buf[:min(ref.Size+1, m.list.Size-ref.Off)]
	if got, _ := m.similar.ReadAt(b, ref.Off); got < len(b) || m.store.caches.memories.key().Of(b) != m.memory.MACs[i] {
		return false, nil
	}
	n, err := (&fdWriterAt{m.fd, ref.Off}).Write(b[:ref.Size])
	m.wrote.Add(int64(n))
	return true, err
}

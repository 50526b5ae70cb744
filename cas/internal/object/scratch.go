package object

import (
	"slices"
	"sync"
)

const (
	// maxPooled is the size above which buffers are not reused.
	maxPooled = 4 << 20
	// decodeSlack is the spare capacity that lets zstd use its faster copies.
	decodeSlack = 32
)

// Scratch is reusable memory for reading or compressing one object at a time. For
// reading it can be nil, and the caller then owns the result.
type Scratch struct{ stored, content []byte }

var scratches = sync.Pool{New: func() any { return new(Scratch) }}

func NewScratch() *Scratch { return scratches.Get().(*Scratch) }

// Release ends the use of s and of the slices that point into it.
func (s *Scratch) Release() {
	if max(cap(s.stored), cap(s.content)) <= maxPooled {
		scratches.Put(s)
	}
}

// Stored returns size bytes for a record.
func (s *Scratch) Stored(size uint64) []byte {
	if s == nil {
		return make([]byte, size)
	}
	s.stored = slices.Grow(s.stored[:0], int(size))
	return s.stored[:size]
}

// Content returns an empty slice with the capacity to decompress size bytes.
func (s *Scratch) Content(size uint64) []byte {
	size += decodeSlack
	if s == nil {
		return make([]byte, 0, size)
	}
	s.content = slices.Grow(s.content[:0], int(size))
	return s.content[:0:size]
}

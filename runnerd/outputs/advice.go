package outputs

import (
	"fmt"
	"hash/maphash"
	"slices"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// Advice starts after this many reads or bytes of one output. The sizes are ScienceDiscovery's.
	manyReads = 10
	muchRead  = 64 << 10
	mostRead  = 96 << 10
	// Limits of the outputs, and of the parts of each, whose reads are remembered.
	mostRemembered = 10_000
	mostParts      = 64
)

var partSeed = maphash.MakeSeed()

// reading is how an output was read so far.
type reading struct {
	times, bytes int
	parts        []uint64
}

// partOf identifies what a read returned, however it was requested.
func partOf(req *skerryv1.ReadOutputRequest, out *skerryv1.ReadOutputResponse) (id uint64, size int) {
	size = len(out.Text)
	for _, m := range out.Matches {
		size += len(m.Text)
	}
	return maphash.String(partSeed, fmt.Sprint(max(req.Offset, 1), req.GetCharOffset(), size, req.CaseSensitive, req.Query)), size
}

// advice counts a read, and returns a hint if it repeats an earlier one or much has been read.
func (s *Store) advice(req *skerryv1.ReadOutputRequest, out *skerryv1.ReadOutputResponse) string {
	part, size := partOf(req, out)
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.reads[req.Ref]
	if r == nil {
		if len(s.reads) >= mostRemembered {
			clear(s.reads)
		}
		r = &reading{}
		s.reads[req.Ref] = r
	}
	r.times, r.bytes = r.times+1, r.bytes+size
	if slices.Contains(r.parts, part) {
		return "this is the same part as before: the output does not change"
	}
	if r.parts = append(r.parts, part); len(r.parts) > mostParts {
		r.parts = slices.Delete(r.parts, 0, 1)
	}
	switch {
	case r.bytes >= mostRead:
		return fmt.Sprintf("you have read %d KiB of this output: stop paging through it, and read more only for a fact that you still lack, with query", r.bytes>>10)
	case r.bytes >= muchRead:
		return fmt.Sprintf("you have read %d KiB of this output: find what you need with query, then read a small range", r.bytes>>10)
	case r.times >= manyReads:
		return fmt.Sprintf("this output was read %d times: look for what you need with query, or work on it with a command", r.times)
	}
	return ""
}

package loan

import (
	"slices"
	"sync"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// chunkBits is the part of a part's number that counts the chunks of its file.
	chunkBits = 24
	// maxRemembered limits one agent's list, and maxAgents the lists of one image.
	maxRemembered, maxAgents = 16384, 16
)

// part is a chunk of a file, as in skerryv1.ImageReads.
type part uint64

func partOf(file uint32, chunk int) part { return part(file)<<chunkBits | part(chunk) }

func (p part) file() uint32 { return uint32(p >> chunkBits) }

func (p part) chunk() int { return int(p & (1<<chunkBits - 1)) }

// History has the parts of an image that sandboxes have read. The zero value is ready.
type History struct {
	mu sync.Mutex
	// readers has for each part that was read a bit for each of the lists with it.
	readers map[part]uint16
	lists   []*skerryv1.ImageReads
}

// note returns how many of the preceding chunks were read, up to a limit. first is false for a part that was read before.
func (h *History) note(agent string, p part, limit int) (run int, first bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.readers == nil {
		h.readers = map[part]uint16{}
	}
	readers, again := h.readers[p]
	if i := h.listOf(agent); i >= 0 && readers&(1<<i) == 0 && len(h.lists[i].Parts) < maxRemembered {
		h.lists[i].Parts = append(h.lists[i].Parts, uint64(p))
		readers |= 1 << i
	}
	h.readers[p] = readers
	if again {
		return 0, false
	}
	for ; run < min(limit, p.chunk()); run++ {
		if _, read := h.readers[p-part(run)-1]; !read {
			break
		}
	}
	return run, true
}

// listOf needs mu. It returns -1 if there are too many.
func (h *History) listOf(agent string) int {
	i := slices.IndexFunc(h.lists, func(l *skerryv1.ImageReads) bool { return l.GetAgent() == agent })
	if i < 0 && len(h.lists) < maxAgents {
		h.lists = append(h.lists, &skerryv1.ImageReads{Agent: agent})
		return len(h.lists) - 1
	}
	return i
}

// Lists returns each agent's own reads, and their total number. What was only fetched ahead is in none.
func (h *History) Lists() (lists []*skerryv1.ImageReads, parts int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, l := range h.lists {
		lists = append(lists, &skerryv1.ImageReads{Agent: l.GetAgent(), Parts: slices.Clip(l.GetParts())})
		parts += len(l.GetParts())
	}
	return lists, parts
}

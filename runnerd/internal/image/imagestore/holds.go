package imagestore

import (
	"crypto/rand"
	"slices"
	"sync"
)

// holds records which images and unpacked layers are in use, by their digests. Whoever evicts
// one checks here under the lock that a user takes to find it.
type holds struct {
	mu       sync.Mutex
	byHolder map[string][]string
	counts   map[string]int
}

func newHolds() *holds { return &holds{byHolder: map[string][]string{}, counts: map[string]int{}} }

// add does nothing for an empty holder.
func (h *holds) add(holder, name string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if holder != "" && !slices.Contains(h.byHolder[holder], name) {
		h.byHolder[holder] = append(h.byHolder[holder], name)
		h.counts[name]++
	}
}

// temporary returns a holder for one operation.
func (h *holds) temporary() (holder string, release func()) {
	holder = rand.Text()
	return holder, func() { h.release(holder) }
}

func (h *holds) release(holder string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, name := range h.byHolder[holder] {
		if h.counts[name]--; h.counts[name] == 0 {
			delete(h.counts, name)
		}
	}
	delete(h.byHolder, holder)
}

func (h *holds) names(holder string) []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.byHolder[holder])
}

func (h *holds) has(name string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.counts[name] > 0
}

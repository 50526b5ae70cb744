package images

import (
	"container/list"
	"slices"
	"sync"
	"time"

	"skerry.internal/coordinator/internal/base/statestore"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// maxParts limits one list, and maxReadBytes all of them.
	maxParts, maxReadBytes = 16384, 64 << 20
	// readListBytes is about the memory of an empty list.
	readListBytes = 256
)

// agentLookup returns when an agent was created, which distinguishes it from an earlier one with its name.
type agentLookup func(name string) (created time.Time, purged bool)

func agentsIn(store statestore.Store) agentLookup {
	return func(name string) (time.Time, bool) {
		agent := store.Read().Agent(name)
		return agent.GetCreated().AsTime(), agent.GetDeletion() != ""
	}
}

// readList has the parts of an image that one agent has read. It is never changed.
type readList struct {
	key     ownedName
	created time.Time
	parts   []uint64
}

func (l *readList) bytes() int { return readListBytes + 8*len(l.parts) }

// readLists remembers what agents have read, so that their next starts fetch it first.
type readLists struct {
	agent agentLookup

	mu sync.Mutex
	// byKey is keyed by agent and image ID.
	byKey map[ownedName]*list.Element
	// recent begins with the list that was used last.
	recent list.List
	bytes  int
}

func newReadLists(agent agentLookup) *readLists {
	return &readLists{agent: agent, byKey: map[ownedName]*list.Element{}}
}

func (r *readLists) take(images []*skerryv1.IndexedImage) {
	for _, m := range images {
		for _, reads := range m.GetLoan().GetReads() {
			r.add(ownedName{reads.GetAgent(), m.GetId()}, reads.GetParts())
		}
	}
}

// add puts parts before the older ones.
func (r *readLists) add(key ownedName, parts []uint64) {
	created, purged := r.agent(key.agent)
	if purged || key.agent == "" || len(parts) == 0 {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	next, seen := &readList{key: key, created: created}, map[uint64]bool{}
	for _, part := range slices.Concat(parts, r.valid(key)) {
		if !seen[part] && len(next.parts) < maxParts {
			seen[part] = true
			next.parts = append(next.parts, part)
		}
	}
	r.remove(r.byKey[key])
	r.byKey[key] = r.recent.PushFront(next)
	r.bytes += next.bytes()
	for r.bytes > maxReadBytes {
		r.remove(r.recent.Back())
	}
}

// of returns an agent's own list. The caller must not change it.
func (r *readLists) of(agent, id string) []uint64 {
	key := ownedName{agent, id}
	r.mu.Lock()
	defer r.mu.Unlock()
	if e := r.byKey[key]; e != nil {
		r.recent.MoveToFront(e)
	}
	return r.valid(key)
}

func (r *readLists) dropPurged() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for key, e := range r.byKey {
		if r.valid(key) == nil {
			r.remove(e)
		}
	}
}

// valid returns a list's parts, unless its agent was purged. It needs mu.
func (r *readLists) valid(key ownedName) []uint64 {
	e := r.byKey[key]
	if e == nil {
		return nil
	}
	l := e.Value.(*readList)
	if created, purged := r.agent(key.agent); purged || !created.Equal(l.created) {
		return nil
	}
	return l.parts
}

// remove needs mu. e may be nil.
func (r *readLists) remove(e *list.Element) {
	if e != nil {
		l := r.recent.Remove(e).(*readList)
		r.bytes -= l.bytes()
		delete(r.byKey, l.key)
	}
}

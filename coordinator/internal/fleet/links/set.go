package links

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/coordinator/state"
)

// Set holds the live links, at most one a runner. It is the truth about who
// is reachable; the replicated state only follows it.
type Set struct {
	names task.KeyLock // see claim

	mu      sync.RWMutex
	byName  map[string]*Link
	closing bool
	// generation counts the calls of Drop.
	generation uint64
	// byKind has the names in byName, by Link.IsPilot.
	byKind map[bool]map[string]struct{}
	// censuses outlive their links.
	censuses map[string]*Census
	// Pending "did it come back?" timers by runner name.
	grace map[string]*time.Timer
	// Links and timers under way.
	work sync.WaitGroup
}

// NewSet returns an empty Set.
func NewSet() *Set {
	return &Set{byName: make(map[string]*Link), grace: make(map[string]*time.Timer), censuses: map[string]*Census{},
		byKind: map[bool]map[string]struct{}{false: {}, true: {}}}
}

// Get is the live link of a runner, or nil.
func (s *Set) Get(name string) *Link {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.byName[name]
}

// Open is get, but nil for one that has ended and is not forgotten yet.
func (s *Set) Open(name string) *Link {
	if l := s.Get(name); l != nil && !l.Ended() {
		return l
	}
	return nil
}

// Count returns the number of live links.
func (s *Set) Count() int {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return len(s.byName)
}

// All lists the live links by name.
func (s *Set) All() []*Link {
	s.mu.RLock()
	defer s.mu.RUnlock()
	out := make([]*Link, 0, len(s.byName))
	for _, l := range s.byName {
		out = append(out, l)
	}
	slices.SortFunc(out, func(a, b *Link) int { return cmp.Compare(a.Name, b.Name) })
	return out
}

// Begin counts one link under way, and returns its Generation. It fails if the coordinator is closing.
func (s *Set) Begin() (generation uint64, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closing {
		return 0, false
	}
	s.work.Add(1)
	return s.generation, true
}

// Add makes l, which has claimed the name, the link of its runner. It refuses a link that began before a Drop.
func (s *Set) Add(l *Link) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closing || l.Generation != s.generation {
		return false
	}
	s.byName[l.Name], s.censuses[l.Name] = l, l.Census
	s.byKind[l.IsPilot][l.Name] = struct{}{}
	s.stopGrace(l.Name)
	return true
}

// Remove forgets l unless a newer link has replaced it, and calls down when no
// link of that runner has come within grace.
func (s *Set) Remove(l *Link, grace time.Duration, down func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if current := s.byName[l.Name]; l.removed || current != nil && current != l {
		return
	}
	l.removed = true
	delete(s.byName, l.Name)
	delete(s.byKind[l.IsPilot], l.Name)
	s.startGrace(l.Name, grace, down)
}

// Expect calls down unless a link of name comes within grace.
func (s *Set) Expect(name string, grace time.Duration, down func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.startGrace(name, grace, down)
}

// startGrace needs mu.
func (s *Set) startGrace(name string, grace time.Duration, down func()) {
	if s.closing {
		return
	}
	s.stopGrace(name)
	s.work.Add(1)
	var timer *time.Timer
	timer = time.AfterFunc(grace, func() {
		defer s.work.Done()
		down()
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.grace[name] == timer { // a pilot's name never returns
			delete(s.grace, name)
		}
	})
	s.grace[name] = timer
}

// stopGrace needs mu.
func (s *Set) stopGrace(name string) {
	if timer := s.grace[name]; timer != nil && timer.Stop() {
		s.work.Done()
	}
	delete(s.grace, name)
}

// CutToken ends the links that were opened with a token.
func (s *Set) CutToken(tokenID string) {
	for _, l := range s.All() {
		if l.TokenID == tokenID {
			_ = l.Conn.Close()
		}
	}
}

// CutDenied ends the links that were opened with certificates that are no good
// any more, and those of members whose certificate was not renewed in time.
func (s *Set) CutDenied(view state.Reader, now time.Time) {
	for _, l := range s.All() {
		if l.Peer.Name == "" {
			continue
		}
		holder := view.Holder(l.Peer.Role, l.Peer.Name)
		if holder == nil || state.Denied(holder, timestamppb.New(l.Peer.Issued)) || now.After(holder.GetExpires().AsTime()) {
			_ = l.Conn.Close()
		}
	}
}

// Drop ends all links and forgets who was expected, because a tenure has ended. The links leave the set
// immediately: the next tenure may have a restored state, with which their runners' stores were not compared.
func (s *Set) Drop() {
	s.mu.Lock()
	dropped := s.byName
	s.byName = map[string]*Link{}
	for _, names := range s.byKind {
		clear(names)
	}
	s.generation++
	for name := range s.grace {
		s.stopGrace(name)
	}
	clear(s.censuses)
	s.mu.Unlock()
	for _, l := range dropped {
		_ = l.Conn.Close()
	}
}

// Close ends all links and waits for what they started.
func (s *Set) Close(ctx context.Context) error {
	s.mu.Lock()
	s.closing = true
	s.mu.Unlock()
	s.Drop()
	done := make(chan struct{})
	go func() { s.work.Wait(); close(done) }()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return errors.Join(errors.New("links did not end in time"), ctx.Err())
	}
}

// End undoes a successful Begin.
func (s *Set) End() { s.work.Done() }

// Expected counts the runners that have a grace timer.
func (s *Set) Expected() int {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return len(s.grace)
}

// Directory is the read-only view of a Set.
type Directory interface {
	Get(name string) *Link
	Open(name string) *Link
	All() []*Link
	Sample(n int, pilots bool) []string
	Count() int
	Census(name string) *Census
	Hosts(agent string) []string
}

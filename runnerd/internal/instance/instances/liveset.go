package instances

import (
	"maps"
	"slices"
	"sync"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/instance/instancestate"
)

// liveSet has the instances that have a sandbox, or are about to. A runner can keep far more
// stopped ones, which a search for running work must not visit.
type liveSet struct {
	// No other lock is taken while mu is held.
	mu      sync.Mutex
	members map[*Instance]struct{}
}

// store gives an instance its next record.
func (s *liveSet) store(x *Instance, r *instancestate.Record) {
	s.mu.Lock()
	defer s.mu.Unlock()
	x.record.Store(r)
	if r.Live() {
		s.members[x] = struct{}{}
	} else {
		delete(s.members, x)
	}
}

// remove is for an instance that the runner forgets.
func (s *liveSet) remove(x *Instance) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.members, x)
}

func (s *liveSet) all() []*Instance {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.members))
}

// ListIn is like Manager.List for a match that accepts only one state, or any state for "".
// For the state of a live instance, it visits no other instances.
func ListIn(m *Manager, state string, match func(*skerryv1.Instance) bool) []*Instance {
	if state != skerryv1.InstanceStarting && state != skerryv1.InstanceRunning && state != skerryv1.InstancePaused {
		return m.List(match)
	}
	m.mu.Lock() // an instance that is being added is not complete
	defer m.mu.Unlock()
	return newestFirst(slices.DeleteFunc(m.live.all(), func(x *Instance) bool {
		r := x.Record()
		return r.Deleting || !match(r.Status)
	}))
}

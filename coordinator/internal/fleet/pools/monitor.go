package pools

import (
	"context"
	"sync"
)

// monitor is the one lock of the queue, the fleet and the jobs, because a plan needs
// them to agree. Each part calls it mu.
type monitor struct {
	sync.Mutex
	changed chan struct{}
	// kick requests a plan.
	kick chan struct{}
}

// update changes something under the lock, and wakes all who wait.
func (m *monitor) update(change func()) {
	m.Lock()
	defer m.Unlock()
	change()
	m.broadcast()
	m.wake()
}

// wake requests a plan.
func (m *monitor) wake() {
	select {
	case m.kick <- struct{}{}:
	default:
	}
}

// broadcast needs the lock.
func (m *monitor) broadcast() {
	close(m.changed)
	m.changed = make(chan struct{})
}

// await calls done under the lock until it returns true, or ctx ends.
func (m *monitor) await(ctx context.Context, done func() bool) bool {
	for {
		m.Lock()
		ok, changed := done(), m.changed
		m.Unlock()
		if ok {
			return true
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
}

package turns

import (
	"sync"
	"sync/atomic"
	"time"

	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/fleet/scheduler"
	"skerry.internal/coordinator/internal/instance/startqueue"
)

// Turns has the queue of the current tenure.
type Turns struct {
	store  statestore.Store
	tenure atomic.Pointer[tenure]
	// order is that of the last leader.
	order atomic.Pointer[order]

	chips        *scheduler.Source
	chipsChanged chan struct{}
	chipStarts   atomic.Uint64
}

// New returns a Turns whose queue is empty.
func New(store statestore.Store, chips *scheduler.Scheduler) *Turns {
	t := &Turns{store: store, chipsChanged: make(chan struct{}, 1)}
	t.chips = chips.Source(t.wakeChips)
	t.tenure.Store(newTenure())
	return t
}

// tenure is one leader's queue. The calls that it has begun end with it.
type tenure struct {
	ended chan struct{}
	// needed says that a need is new.
	needed chan struct{}

	mu    sync.Mutex
	queue *startqueue.Queue
	timer *time.Timer
	// deadline is that of timer.
	deadline time.Time
	// compared has the runners that all needs were compared with since the last survey.
	compared map[string]bool
	revision uint64
}

func newTenure() *tenure {
	return &tenure{ended: make(chan struct{}), needed: make(chan struct{}, 1), queue: startqueue.New(), compared: map[string]bool{}, revision: firstRevision()}
}

// step runs one change of the queue, and wakes the calls that it makes due.
func (t *tenure) step(change func(q *startqueue.Queue)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.queue.Advance(time.Now())
	change(t.queue)
	for _, ticket := range t.queue.Dispatch() {
		if r, ok := ticket.Owner.(*record); ok {
			signal(r.wake)
		}
		if w := ticket.Watcher(); w != nil {
			wake, _ := w.Owner.(chan struct{})
			signal(wake)
		}
	}
	t.setTimer(t.queue.Deadline())
}

func (t *tenure) setTimer(deadline time.Time) {
	select {
	case <-t.ended:
		deadline = time.Time{}
	default:
	}
	if deadline.Equal(t.deadline) {
		return
	}
	if t.timer != nil {
		t.timer.Stop()
	}
	if t.deadline = deadline; !deadline.IsZero() {
		t.timer = time.AfterFunc(time.Until(deadline), func() { t.step(func(*startqueue.Queue) {}) })
	}
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Freed takes a runner's report that a refused start may now fit. places is negative if it is unknown.
func (t *Turns) Freed(runner string, places int) {
	t.tenure.Load().step(func(q *startqueue.Queue) { q.Freed(runner, places) })
}

// Connecting precedes the first call to a runner that has connected.
func (t *Turns) Connecting(runner string) {
	t.tenure.Load().step(func(q *startqueue.Queue) { q.Connecting(runner) })
}

// Refuses reports whether a runner has recently had no capacity for a start, or still has starts waiting since.
func (t *Turns) Refuses(runner string) (refuses bool) {
	t.tenure.Load().step(func(q *startqueue.Queue) { refuses = q.Refuses(runner) })
	return refuses
}

// LeadershipLost returns a channel that is closed when this coordinator stops being the leader.
func (t *Turns) LeadershipLost() <-chan struct{} { return t.tenure.Load().ended }

// Begin precedes a leader's first call.
func (t *Turns) Begin() {
	next := newTenure()
	next.step(func(q *startqueue.Queue) { t.order.Swap(nil).expect(q, t.store.Read()) })
	t.tenure.Swap(next).end()
}

// End follows a leader's last call. It keeps the order, because it may lead again.
func (t *Turns) End() {
	last := t.tenure.Swap(newTenure())
	if _, agents := last.list(0); len(agents) > 0 {
		t.order.Store(&order{agents: agents, read: time.Now(), confirmed: time.Now()})
	}
	last.end()
}

func (t *tenure) end() {
	close(t.ended)
	t.step(func(*startqueue.Queue) {}) // stops the timer
}

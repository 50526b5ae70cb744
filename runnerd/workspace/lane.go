package workspace

import (
	"context"
	"errors"
	"slices"
	"sync"
)

// ErrQueueFull is returned when a workspace has as many waiting writers as it may.
var ErrQueueFull = errors.New("workspace: queue is full")

// Access says which earlier writers a writer waits for (I6).
type Access int

// The kinds of access.
const (
	// Exclusive waits for all earlier writers, and all later ones wait for it.
	Exclusive Access = iota
	// Ordered writers run one at a time, beside concurrent ones.
	Ordered
	// Concurrent waits only for exclusive writers.
	Concurrent
)

// AccessOf returns the access of a request with this concurrent option.
func AccessOf(concurrent bool) Access {
	if concurrent {
		return Concurrent
	}
	return Ordered
}

func (a Access) conflicts(b Access) bool {
	return a == Exclusive || b == Exclusive || a == Ordered && b == Ordered
}

// Claim requests a place in a workspace's queue.
type Claim struct {
	Access Access
	// Owner names the writer to those who wait for it, such as "execution ex_...".
	Owner string
	// Force exempts it from the limit on the queue's length.
	Force bool
}

// lane admits a ticket when no earlier one conflicts with it, so none can starve.
type lane struct {
	mu      sync.Mutex
	tickets []*Ticket
	most    int // 0: unlimited
}

// Ticket is a place in a workspace's queue. Its owner must Release it exactly
// when done, whether it was admitted or not.
type Ticket struct {
	lane     *lane
	claim    Claim
	admitted chan struct{}
	blockers int // earlier tickets that conflict; -1 after Release
}

// take queues without waiting.
func (l *lane) take(c Claim) (*Ticket, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !c.Force && l.most > 0 && len(l.tickets) >= l.most {
		return nil, ErrQueueFull
	}
	t := &Ticket{lane: l, claim: c, admitted: make(chan struct{})}
	for _, earlier := range l.tickets {
		if earlier.claim.Access.conflicts(c.Access) {
			t.blockers++
		}
	}
	l.tickets = append(l.tickets, t)
	if t.blockers == 0 {
		close(t.admitted)
	}
	return t, nil
}

// FreeTicket returns an admitted ticket that blocks nobody.
func FreeTicket() *Ticket {
	t, _ := new(lane).take(Claim{}) // the lane has no limit
	return t
}

// Wait returns when the ticket holds the lane, or ctx ends.
func (t *Ticket) Wait(ctx context.Context) error {
	select {
	case <-t.admitted:
		return nil
	default:
	}
	select {
	case <-t.admitted:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Admitted is closed when the ticket holds the lane.
func (t *Ticket) Admitted() <-chan struct{} { return t.admitted }

// Position is how many tickets this one waits for; -1 after Release.
func (t *Ticket) Position() int {
	t.lane.mu.Lock()
	defer t.lane.mu.Unlock()
	return t.blockers
}

// Blocker names the first writer that the ticket waits for, or returns "".
// avoidable means that the concurrent option would not wait for it.
func (t *Ticket) Blocker() (owner string, avoidable bool) {
	t.lane.mu.Lock()
	defer t.lane.mu.Unlock()
	for _, earlier := range t.lane.tickets {
		if t.blockers > 0 && earlier.claim.Access.conflicts(t.claim.Access) {
			return earlier.claim.Owner, earlier.claim.Access == Ordered && t.claim.Access == Ordered
		}
	}
	return "", false
}

// Release gives the place up and admits the next tickets. Releasing again does nothing.
func (t *Ticket) Release() {
	l := t.lane
	l.mu.Lock()
	defer l.mu.Unlock()
	at := slices.Index(l.tickets, t)
	if at < 0 {
		return
	}
	l.tickets, t.blockers = slices.Delete(l.tickets, at, at+1), -1
	for _, later := range l.tickets[at:] {
		if later.claim.Access.conflicts(t.claim.Access) {
			if later.blockers--; later.blockers == 0 {
				close(later.admitted)
			}
		}
	}
}

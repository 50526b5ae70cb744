package outage

import (
	"sync"
	"time"
)

const (
	// unusedAfter is how soon a connection that has never carried data is idle.
	unusedAfter = time.Second
	// idleAfter is the silence after a response from which a connection is idle. Nobody outside a program
	// can tell the end of a response from a pause in it, so this exceeds the usual pauses of a stream.
	idleAfter = 30 * time.Second
)

// Use is the state of all of a sandbox's connections, which end with the daemon.
type Use Kind

// The uses. With Busy, at least one connection is not idle.
const (
	NoConnection = Use(msgNone)
	Idle         = Use(msgIdle)
	Busy         = Use(msgBusy)
)

// Connections tracks which of a sandbox's connections are in use. It is safe for concurrent use.
//
// A connection is in use until it is established, while the sandbox has sent the latest data, and for
// idleAfter after it has received some. Breaking such a connection is a fault, and breaking an idle one a suspicion.
type Connections struct {
	// Changed is called after Use may have changed. Set it before Open.
	Changed func()

	mu         sync.Mutex
	open, busy int
}

// Use returns the current state.
func (all *Connections) Use() Use {
	all.mu.Lock()
	defer all.mu.Unlock()
	switch {
	case all.busy > 0:
		return Busy
	case all.open > 0:
		return Idle
	}
	return NoConnection
}

func (all *Connections) count(open, busy int) {
	all.mu.Lock()
	all.open += open
	all.busy += busy
	all.mu.Unlock()
	all.Changed()
}

// Open adds a connection that is in use. The caller closes it.
func (all *Connections) Open() *Activity {
	all.count(1, 1)
	return &Activity{all: all}
}

// Activity follows the data of one connection.
type Activity struct {
	all *Connections

	mu           sync.Mutex
	idle, closed bool
	// idleAt is zero while the sandbox waits for a response.
	idleAt time.Time
	// timer is nil unless a check is due.
	timer *time.Timer
}

// Established reports that data can flow.
func (a *Activity) Established() { a.use(time.Now().Add(unusedAfter)) }

// Sent reports data from the sandbox.
func (a *Activity) Sent() { a.use(time.Time{}) }

// Received reports data for the sandbox.
func (a *Activity) Received() { a.use(time.Now().Add(idleAfter)) }

func (a *Activity) use(until time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.closed {
		return
	}
	a.idleAt = until
	if a.idle {
		a.idle = false
		a.all.count(0, 1)
	}
	a.plan()
}

// plan leaves a running timer alone, so that a fast stream does not reset it for each read. It needs mu.
func (a *Activity) plan() {
	if a.timer == nil && !a.idleAt.IsZero() {
		a.timer = time.AfterFunc(time.Until(a.idleAt), a.check)
	}
}

func (a *Activity) check() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.timer = nil
	switch {
	case a.closed, a.idleAt.IsZero():
	case time.Now().Before(a.idleAt):
		a.plan()
	default:
		a.idle = true
		a.all.count(0, -1)
	}
}

// Idle reports whether the connection is idle.
func (a *Activity) Idle() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.idle
}

// Close removes the connection. Call it once.
func (a *Activity) Close() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.closed = true
	if a.timer != nil {
		a.timer.Stop()
	}
	if a.idle {
		a.all.count(-1, 0)
	} else {
		a.all.count(-1, -1)
	}
}

package hostports

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/api/tunnel"
	"skerry.internal/internal/format/decodelimit"
	"skerry.internal/internal/linux/outage"
)

const (
	// runnerConnections and runnerListeners limit all instances together, if the daemon has enough descriptors.
	runnerConnections, runnerListeners = 8192, 4096
	// ownSockets is how many connections, and how many listeners, each instance gets regardless.
	ownSockets = 4
)

// reserve charges an instance's nth socket to its family. It returns nil for one that needs no reservation.
func (r *run) reserve(from *decodelimit.Budget, nth int) (reserved *decodelimit.Reservation, err error) {
	if nth > ownSockets {
		reserved, err = from.Reserve(r.ctx, cmp.Or(r.Family, r.Agent), 1)
	}
	return reserved, err
}

// admit takes over a connection.
func (r *run) admit(ctx context.Context, conn *net.TCPConn, port uint16) {
	_ = conn.SetLinger(0) // a read reports a closed socket
	own, activity := r.count(1), r.activities.Open()
	reserved, err := r.reserve(r.h.connections, own)
	end := func() {
		reserved.Release()
		r.count(-1)
		activity.Close()
		_ = conn.Close()
	}
	switch {
	case own > tunnel.MaxConnections:
		r.refused.Do(func() { go r.h.notify(r.ctx, r.x, tunnel.TooMany, port) })
		end()
	case err != nil:
		r.fail(ending.NoCapacity, time.Now(), fmt.Sprintf("a connection to host port %d was refused, because the runner has no more for this agent's family", port))
		end()
	default:
		go func() {
			defer end()
			r.forward(ctx, conn, port, activity)
		}()
	}
}

// count returns the number of open connections after a change.
func (r *run) count(change int) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.open += change
	return r.open
}

// reportUse keeps the supervisor informed, so that it records the connections that a stopping daemon closes.
func (r *run) reportUse() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if use := r.activities.Use(); use != r.use && r.presence != nil && r.h.ctx.Err() == nil {
		r.use = use
		_ = r.presence.SetUse(use) // the sandbox may have ended
	}
}

func (r *run) forward(ctx context.Context, conn *net.TCPConn, port uint16, activity *outage.Activity) {
	began := time.Now()
	t, changed := r.h.route(r.x, port)
	if t == nil && changed != nil {
		t = r.awaitClient(ctx, &waiter{conn: conn, port: port, began: began})
	}
	err := tunnel.ErrAborted
	if t != nil {
		c := t.Open(r.ID, port)
		c.OnRead, c.OnWrite = activity.Sent, activity.Received
		activity.Established()
		err = c.Run(ctx, conn)
	}
	daemonStops := r.h.ctx.Err() != nil
	switch {
	case err == nil, errors.Is(err, errLeft):
	case !daemonStops && errors.Is(err, tunnel.ErrAborted): // a program has reset it
	case activity.Idle():
		r.failures.Do(func() { r.BrokeIdle(began) })
	case daemonStops:
		r.fail(ending.DaemonDown, began, fmt.Sprintf("a connection to host port %d broke, because the runner's daemon stopped", port))
	default:
		r.cutOff(began, fmt.Sprintf("a connection to host port %d broke, because the runner lost contact with the client", port))
	}
}

func (r *run) cutOff(since time.Time, detail string) { r.fail(ending.Unreachable, since, detail) }

func (r *run) fail(cause string, since time.Time, detail string) {
	r.failures.Do(func() { r.Fail(cause, detail, since) })
}

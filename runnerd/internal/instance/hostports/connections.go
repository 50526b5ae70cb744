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
	own := r.count(1)
	reserved, err := r.reserve(r.h.connections, own)
	end := func() {
		reserved.Release()
		r.count(-1)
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
			r.forward(ctx, conn, port)
		}()
	}
}

// count tells the supervisor whether any connection is open. It records those that a stopping daemon closes.
func (r *run) count(change int) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	wasBusy := r.open > 0
	r.open += change
	if busy := r.open > 0; busy != wasBusy && r.presence != nil && r.h.ctx.Err() == nil {
		_ = r.presence.SetBusy(busy) // the sandbox may have ended
	}
	return r.open
}

func (r *run) forward(ctx context.Context, conn *net.TCPConn, port uint16) {
	began := time.Now()
	t, changed := r.h.route(r.x, port)
	if t == nil && changed != nil {
		t = r.awaitClient(ctx, &waiter{conn: conn, port: port, began: began})
	}
	err := tunnel.ErrAborted
	if t != nil {
		err = t.Open(r.ID, port).Run(ctx, conn)
	}
	switch {
	case err == nil, errors.Is(err, errLeft):
	case r.h.ctx.Err() != nil:
		r.fail(ending.DaemonDown, began, fmt.Sprintf("a connection to host port %d broke, because the runner's daemon stopped", port))
	case !errors.Is(err, tunnel.ErrAborted):
		r.cutOff(began, fmt.Sprintf("a connection to host port %d broke, because the runner lost contact with the client", port))
	}
}

func (r *run) cutOff(since time.Time, detail string) { r.fail(ending.Unreachable, since, detail) }

func (r *run) fail(cause string, since time.Time, detail string) {
	r.failures.Do(func() { r.Fail(cause, detail, since) })
}

package hostports

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/api/tunnel"
)

// runnerConnections limits all instances together. Each gets its first ownConnections regardless.
const runnerConnections, ownConnections = 8192, 4

// admit takes over a connection.
func (r *run) admit(ctx context.Context, conn *net.TCPConn, port uint16) {
	_ = conn.SetLinger(0) // a read reports a closed socket
	own, all := r.count(1)
	end := func() {
		r.count(-1)
		_ = conn.Close()
	}
	switch {
	case own > tunnel.MaxConnections:
		r.refused.Do(func() { go r.h.notify(r.ctx, r.x, tunnel.TooMany, port) })
		end()
	case own > ownConnections && all > runnerConnections:
		r.fail(ending.NoCapacity, time.Now(), fmt.Sprintf("a connection to host port %d was refused, because the runner's instances have %d", port, runnerConnections))
		end()
	default:
		go func() {
			defer end()
			r.forward(ctx, conn, port)
		}()
	}
}

// count tells the supervisor whether any connection is open. It records those that a stopping daemon closes.
func (r *run) count(change int) (own int, all int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	wasBusy := r.open > 0
	r.open += change
	if busy := r.open > 0; busy != wasBusy && r.presence != nil && r.h.ctx.Err() == nil {
		_ = r.presence.SetBusy(busy) // the sandbox may have ended
	}
	return r.open, r.h.connections.Add(int64(change))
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
	if !r.ended.Load() {
		r.Fail(cause, detail, since)
	}
}

package hostports

import (
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// patience is how long a connection waits for a client. It covers an election or a restart.
	patience   = 2 * time.Minute
	checkEvery = 100 * time.Millisecond
	// promptly is the time in which a program closes its side if it has nothing more to send. A later close gives up.
	promptly = 300 * time.Millisecond
)

// waiter is a connection whose port has no tunnel. Its data stay unread.
type waiter struct {
	conn  *net.TCPConn
	port  uint16
	began time.Time

	mu                 sync.Mutex
	halfClosed, failed bool
}

// awaitClient returns nil if the connection fails first.
func (r *run) awaitClient(ctx context.Context, w *waiter) *Tunnel {
	r.setWaiting(w, true)
	defer r.setWaiting(w, false)
	tick := time.NewTicker(checkEvery)
	defer tick.Stop()
	for r.stillWaits(w) {
		t, changed := r.h.route(r.x, w.port)
		if t != nil || changed == nil {
			return t
		}
		select {
		case <-changed:
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
	}
	return nil
}

func (r *run) setWaiting(w *waiter, waits bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if waits {
		r.waiting[w] = true
	} else {
		delete(r.waiting, w)
	}
}

func (r *run) settle() {
	r.mu.Lock()
	all := slices.Collect(maps.Keys(r.waiting))
	r.mu.Unlock()
	for _, w := range all {
		r.stillWaits(w)
	}
}

// stillWaits returns false only after it has recorded the failure.
func (r *run) stillWaits(w *waiter) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	closed, waited := peerClosed(w.conn), time.Since(w.began)
	w.halfClosed = w.halfClosed || closed && waited < promptly
	if !w.failed && (closed && !w.halfClosed || waited > patience) {
		w.failed = true
		r.cutOff(w.began, fmt.Sprintf("a connection to host port %d failed, because the runner had no contact with a client for it", w.port))
	}
	return !w.failed
}

func peerClosed(conn *net.TCPConn) (closed bool) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return false
	}
	_ = raw.Control(func(fd uintptr) {
		n, _ := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}, 0) // after an error, the next check decides
		closed = n > 0
	})
	return closed
}

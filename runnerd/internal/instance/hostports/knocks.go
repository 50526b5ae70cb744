package hostports

import (
	"context"
	"os"
	"slices"
	"sync"

	"skerry.internal/internal/api/tunnel"
	"skerry.internal/internal/linux/sandboxnet"
)

// maxKnocks limits the closed ports that a run reports, because a program may try them all.
const maxKnocks = 16

// knocks tells an instance's clients of the closed ports that it tries.
type knocks struct {
	// socket is nil on a host without packet sockets.
	socket *os.File

	mu             sync.Mutex
	open, reported []uint16
}

func watchKnocks(r *run) *knocks {
	k := &knocks{}
	k.socket, _ = r.Supervisor.Knocks(r.ctx) // the ports work without it
	if k.socket != nil {
		context.AfterFunc(r.ctx, func() { _ = k.socket.Close() })
		go k.report(r)
	}
	return k
}

func (k *knocks) report(r *run) {
	for left := maxKnocks; left > 0; {
		var packet [sandboxnet.KnockSize]byte
		if _, err := k.socket.Read(packet[:]); err != nil {
			return
		}
		port := sandboxnet.KnockPort(packet)
		if _, open := r.h.route(r.x, port); open == nil && k.add(port) {
			left--
			r.h.notify(r.ctx, r.x, tunnel.ClosedPort, port)
		}
	}
}

// add reports whether a port is new.
func (k *knocks) add(port uint16) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if slices.Contains(k.reported, port) {
		return false
	}
	k.reported = append(k.reported, port)
	k.filter()
	return true
}

// setOpen accepts a nil receiver.
func (k *knocks) setOpen(ports []uint16) {
	if k == nil {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.open = ports
	k.filter()
}

// filter spares the daemon the packets that report would ignore.
func (k *knocks) filter() {
	if raw, err := k.socket.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { _ = sandboxnet.WatchKnocks(int(fd), slices.Concat(k.open, k.reported)) })
	}
}

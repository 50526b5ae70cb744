package shim

import (
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/wire"
)

// connectPatience is more than init needs for both addresses.
const connectPatience = 2*wire.ConnectLimit + time.Second

// connects are the requests for a connection that init has not answered yet.
type connects struct {
	last    uint32
	waiting map[uint32]parked
}

// connect asks init, or says why not. Init hears nothing before the leader
// runs: until then the leader itself reads from the control socket.
func (r *run) connect(conn int, request []byte) (refusal string) {
	port, err := strconv.ParseUint(strings.TrimPrefix(string(request), wire.AskConnect), 10, 16)
	switch {
	case err != nil || port == 0:
		return wire.RefusedMalformed
	case r.spec.Forward != nil && int(port) == r.spec.Forward.Port:
		return wire.RefusedGateway
	case r.leader == 0 || r.out.end != nil || r.killed:
		return wire.RefusedNotRunning
	case len(r.connects.waiting) == wire.MaxConnects:
		return wire.RefusedBusy
	}
	r.connects.last++
	id := r.connects.last
	if err := wire.Send(r.child.control, wire.ConnectRequest{ID: id, Port: uint16(port)}.Encode()); err != nil {
		return wire.RefusedNotRunning
	}
	if r.connects.waiting == nil {
		r.connects.waiting = make(map[uint32]parked)
	}
	r.connects.waiting[id] = parked{conn, time.Now().Add(connectPatience)}
	return ""
}

// connected hands on what init has made.
func (r *run) connected(msg []byte, file int) {
	a, ok := wire.ParseConnectAnswer(msg)
	p, found := r.connects.waiting[a.ID]
	if !ok || !found {
		return
	}
	delete(r.connects.waiting, a.ID)
	defer unix.Close(p.conn)
	if a.Errno == 0 && file >= 0 {
		_ = wire.Send(p.conn, encode(wire.ConnectReply{}), file)
		return
	}
	_ = wire.Send(p.conn, encode(wire.ConnectReply{Errno: int(a.Errno)}))
}

func (c *connects) expire(now time.Time) {
	for id, p := range c.waiting {
		if !now.Before(p.until) {
			_ = wire.Send(p.conn, encode(wire.ConnectReply{Errno: int(unix.ETIMEDOUT)}))
			unix.Close(p.conn)
			delete(c.waiting, id)
		}
	}
}

func (c *connects) wakeAt() (at time.Time) {
	for _, p := range c.waiting {
		at = earliest(at, p.until)
	}
	return at
}

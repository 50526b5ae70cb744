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

// ask asks init, or says why not. Init hears nothing before the leader
// runs: until then the leader itself reads from the control socket.
func (c *connects) ask(p *process, conn int, request []byte) (refusal string) {
	port, err := strconv.ParseUint(strings.TrimPrefix(string(request), wire.AskConnect), 10, 16)
	switch {
	case err != nil || port == 0:
		return wire.RefusedMalformed
	case p.spec.Forward != nil && int(port) == p.spec.Forward.Port:
		return wire.RefusedGateway
	case p.leader == 0 || p.out.end != nil || p.killed:
		return wire.RefusedNotRunning
	case len(c.waiting) == wire.MaxConnects:
		return wire.RefusedBusy
	}
	c.last++
	id := c.last
	if err := wire.Send(p.child.control, wire.ConnectRequest{ID: id, Port: uint16(port)}.Encode()); err != nil {
		return wire.RefusedNotRunning
	}
	if c.waiting == nil {
		c.waiting = make(map[uint32]parked)
	}
	c.waiting[id] = parked{conn, time.Now().Add(connectPatience)}
	return ""
}

// connected hands on what init has made.
func (c *connects) connected(msg []byte, file int) {
	a, ok := wire.ParseConnectAnswer(msg)
	p, found := c.waiting[a.ID]
	if !ok || !found {
		return
	}
	delete(c.waiting, a.ID)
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

package shim

import (
	"encoding/json"
	"errors"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/outage"
	"skerry.internal/internal/linux/sandboxnet"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// serveLink serves wire.AskLink, and closes conn.
func (n *network) serveLink(p *process, conn int) {
	defer unix.Close(conn)
	if wire.Send(conn, []byte(wire.SaidOK)) != nil {
		return
	}
	buf := make([]byte, wire.MaxLink)
	size, _, dir, err := wire.Receive(conn, buf, 0)
	if err != nil || size == 0 {
		return
	}
	var next group
	if dir >= 0 {
		next.dir = os.NewFile(uintptr(dir), "group")
	}
	var link sandboxnet.Link
	var reply wire.LinkReply
	if err = json.Unmarshal(buf[:size], &link); err == nil {
		reply.NewSockets, err = n.relink(p, link, next)
	}
	if err != nil {
		reply.Error = err.Error()
	}
	if next.dir != nil && next != n.group {
		next.dir.Close()
	}
	_ = wire.Send(conn, encode(reply)) // the daemon asks again
}

// relink removes the old interface first, so that a failure leaves no access.
func (n *network) relink(p *process, link sandboxnet.Link, next group) (changed bool, err error) {
	if n.router != nil && n.router.Serves(link) {
		if n.group.dir == nil {
			return false, nil
		}
		return false, n.group.locked(func() error { return n.group.announce(link, holderOf(p), n.router) })
	}
	changed = n.router != nil || link.Routed
	if err := n.unlink(); err != nil || !link.Routed {
		return changed, err
	}
	if n.inside == nil {
		return false, errors.New("the sandbox has no network namespace of its own")
	}
	n.generation++
	link.Generation, n.group = n.generation, next
	err = n.open(p, link)
	if err == nil {
		err = n.router.Connect(*n.inside, time.Now().Add(wire.SetupLimit))
	}
	if err != nil {
		return true, errors.Join(err, n.unlink())
	}
	n.gateway.Change(n.describe(p))
	return true, nil
}

func (n *network) unlink() (err error) {
	if n.router == nil {
		n.group = group{}
		return nil
	}
	n.gateway.Change(outage.Sandbox{Log: &n.log})
	if n.group.dir != nil {
		err = n.group.leave(n.router.Number())
		n.group.dir.Close()
	}
	err = errors.Join(err, n.router.Close())
	n.router, n.group = nil, group{}
	if n.inside != nil {
		_ = n.inside.AddLoopbackAddress() // as in connect
	}
	return err
}

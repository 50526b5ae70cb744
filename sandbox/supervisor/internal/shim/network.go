package shim

import (
	"bytes"
	"fmt"
	"os"
	"strconv"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/outage"
	"skerry.internal/internal/linux/sandboxnet"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// network is the shim's side of Spec.Link, and stands in for the daemon.
type network struct {
	// group is opened before the stage can cover it. It is the zero value outside a group.
	group  group
	router *sandboxnet.Router
	// inside configures an instance's own namespace, for a later link. generation counts those.
	inside     *sandboxnet.Netlink
	generation int

	log             outage.Log
	gateway, leases outage.Watch
	hostPorts       hostPorts
}

func (n *network) openGroup(link *sandboxnet.Link) (err error) {
	if link != nil && link.Member.Dir != "" {
		n.group.dir, err = os.Open(link.Member.Dir)
	}
	return networkError(err)
}

// openRouter needs the process's identity.
func (n *network) openRouter(p *process) error {
	n.log.Dir = p.dir
	if link := p.spec.Link; link != nil && link.Routed {
		return networkError(n.open(p, *link))
	}
	return nil
}

func (n *network) open(p *process, link sandboxnet.Link) (err error) {
	if n.group.dir == nil {
		n.router, err = sandboxnet.OpenRouter(nil, link)
	} else {
		n.router, err = n.group.join(link, holderOf(p))
	}
	return err
}

func holderOf(p *process) routerHolder {
	return routerHolder{BootID: p.identity.BootID, Shim: p.identity.Shim}
}

// describe returns what another goroutine needs to stand in for the gateway.
func (n *network) describe(p *process) outage.Sandbox {
	members := func() ([]sandboxnet.Peer, bool) { return nil, true }
	if group, bootID := n.group, p.identity.BootID; group.dir != nil {
		members = func() ([]sandboxnet.Peer, bool) { return group.members(bootID) }
	}
	return outage.Sandbox{Log: &n.log, Router: n.router, Init: p.identity.Init.PID, Members: members}
}

// serve takes over conn if the request is about the network.
func (n *network) serve(p *process, conn int, request []byte) (handled bool) {
	switch {
	case bytes.HasPrefix(request, []byte(wire.AskSocket)):
		n.gateway.Abandon() // a daemon of an earlier release does not attend first
		n.sendSocket(conn, request)
	case string(request) == wire.AskAttend:
		n.gateway.Attend(conn, n.describe(p))
	case string(request) == wire.AskAttendLeases:
		n.leases.Attend(conn, outage.Sandbox{Log: &n.log})
	case string(request) == wire.AskLink && p.spec.Serve:
		n.serveLink(p, conn)
	case bytes.HasPrefix(request, []byte(wire.AskHostPorts)) && p.spec.Serve:
		n.hostPorts.serve(n, conn, string(request[len(wire.AskHostPorts):]))
	default:
		return false
	}
	return true
}

// close records the requests that still wait for the daemon.
func (n *network) close() {
	n.gateway.Close()
	n.leases.Close()
	n.hostPorts.watch.Close()
}

// connect configures the sandbox through the socket that its init has sent.
func (n *network) connect(p *process, inside sandboxnet.Netlink) {
	if p.leader != 0 || p.out.broken != "" || p.out.cause != "" {
		return
	}
	if p.spec.Serve {
		if fd, err := unix.FcntlInt(uintptr(inside), unix.F_DUPFD_CLOEXEC, 0); err == nil { // relink reports its lack
			n.inside = new(sandboxnet.Netlink(fd))
		}
	}
	if n.router == nil {
		_ = inside.AddLoopbackAddress() // a host that refuses it can still run the sandbox
		return
	}
	if err := n.router.Connect(inside, p.deadline); err != nil {
		p.breakOff(networkError(err).Error())
	}
}

// sendSocket serves wire.AskSocket, and closes conn.
func (n *network) sendSocket(conn int, request []byte) {
	defer unix.Close(conn)
	var files []int
	i, err := strconv.Atoi(string(bytes.TrimPrefix(request, []byte(wire.AskSocket))))
	if err == nil && n.router != nil && i >= 0 && i < len(n.router.Sockets) {
		files = n.router.Sockets[i : i+1]
	}
	_ = wire.Send(conn, []byte(wire.SaidOK), files...) // the daemon asks again
}

func networkError(err error) error {
	if err != nil {
		return fmt.Errorf("set up the network: %w", err)
	}
	return nil
}

package shim

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/sandboxnet"
	"skerry.internal/sandbox/supervisor/internal/proc"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// network is the shim's side of Spec.Link.
type network struct {
	// group is the directory of the sandbox's group, opened before the stage can cover it.
	group  *os.File
	router *sandboxnet.Router
}

// routerHolder is a member's file in the group's directory.
type routerHolder struct {
	BootID    string  `json:"bootId"`
	Shim      proc.ID `json:"shim"`
	Namespace int     `json:"namespace"`
}

func (n *network) openGroup(link *sandboxnet.Link) (err error) {
	if link != nil && link.Member.Dir != "" {
		n.group, err = os.Open(link.Member.Dir)
	}
	return networkError(err)
}

// openRouter needs the process's identity.
func (n *network) openRouter(p *process) (err error) {
	switch link := p.spec.Link; {
	case link == nil || !link.Routed:
	case n.group == nil:
		n.router, err = sandboxnet.OpenRouter(nil, *link)
	default:
		err = n.shareRouter(*link, routerHolder{BootID: p.identity.BootID, Shim: p.identity.Shim})
	}
	return networkError(err)
}

// shareRouter takes the router of a member that still runs, or creates it.
func (n *network) shareRouter(link sandboxnet.Link, self routerHolder) (err error) {
	defer n.group.Close() // which releases the lock
	if err := unix.Flock(int(n.group.Fd()), unix.LOCK_EX); err != nil {
		return os.NewSyscallError("flock", err)
	}
	dir := fmt.Sprint("/proc/self/fd/", n.group.Fd())
	namespace, err := findRouter(dir, self.BootID)
	if err != nil {
		return err
	}
	if namespace != nil {
		defer namespace.Close()
	}
	if n.router, err = sandboxnet.OpenRouter(namespace, link); err != nil {
		return err
	}
	self.Namespace = n.router.Namespace
	return os.WriteFile(filepath.Join(dir, strconv.Itoa(int(link.Member.Number))), encode(self), 0o600)
}

// findRouter returns nil if no member runs.
func findRouter(dir, bootID string) (*os.File, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	for _, entry := range entries {
		data, err := os.ReadFile(filepath.Join(dir, entry.Name()))
		if err != nil {
			return nil, err
		}
		var holder routerHolder
		if json.Unmarshal(data, &holder) != nil || holder.BootID != bootID || !holder.exists() {
			continue // a member that could not write its file did not start
		}
		namespace, err := os.Open(fmt.Sprintf("/proc/%d/fd/%d", holder.Shim.PID, holder.Namespace))
		switch {
		case isGone(err) || os.IsPermission(err): // it is exiting
		case err != nil || holder.exists():
			return namespace, err
		default: // its pid was reused
			namespace.Close()
		}
	}
	return nil, nil
}

func (h routerHolder) exists() bool {
	now, _, _ := proc.Identify(h.Shim.PID)
	return now == h.Shim
}

// connect configures the sandbox through the socket that its init has sent.
func (n *network) connect(p *process, inside sandboxnet.Netlink) {
	if p.leader != 0 || p.out.broken != "" || p.out.cause != "" {
		return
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

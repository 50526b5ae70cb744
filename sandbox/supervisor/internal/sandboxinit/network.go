package sandboxinit

import (
	"errors"
	"slices"
	"sync"

	"skerry.internal/internal/linux/passwd"
	"skerry.internal/internal/linux/sandboxnet"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// act serves a command that has an action.
func (in *instance) act(c wire.Command) error {
	switch c.Action {
	case wire.ActionNetwork:
		return in.names.followLink(in.proxy, c.Args)
	case wire.ActionNameHost:
		return in.names.nameHost()
	}
	return in.freezer.act(c.Action)
}

// names changes an instance's files for DNS while it runs.
type names struct {
	mu sync.Mutex
	// added are the lines of /etc/hosts that a new link keeps.
	added []string
}

// nameHost leaves an entry that gives the name another address.
func (n *names) nameHost() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if text := passwd.ReadText("/etc/hosts"); len(hostsEntries(text, sandboxnet.HostName)) == 0 {
		n.added = []string{sandboxnet.HostLine}
		replaceFile("/etc/hosts", withLines(text, markHosts(n.added)...))
	}
	if slices.Index(hostsEntries(passwd.ReadText("/etc/hosts"), sandboxnet.HostName), sandboxnet.HostAddress) != 0 {
		return errors.New("/etc/hosts does not name the host")
	}
	return nil
}

// followLink serves wire.ActionNetwork. Like adjustFiles, it leaves a file that it cannot change. l may be nil.
func (n *names) followLink(l *localProxy, args []string) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(args) < 2 {
		return errors.ErrUnsupported
	}
	if l != nil {
		l.inGroup.Store(args[0] == wire.InGroup)
	}
	if args[1] != "" && passwd.ReadText("/etc/resolv.conf") != args[1] {
		replaceFile("/etc/resolv.conf", args[1])
	}
	before := passwd.ReadText("/etc/hosts")
	if text := withLines(withoutOwnHosts(before), markHosts(slices.Concat(args[2:], n.added))...); text != before {
		replaceFile("/etc/hosts", text)
	}
	return nil
}

package sandboxinit

import (
	"errors"

	"skerry.internal/internal/linux/passwd"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// act serves a command that has an action.
func (in *instance) act(c wire.Command) error {
	if c.Action == wire.ActionNetwork {
		return in.proxy.followLink(c.Args)
	}
	return in.freezer.act(c.Action)
}

// followLink serves wire.ActionNetwork. Like adjustFiles, it leaves a file that it cannot change. l may be nil.
func (l *localProxy) followLink(args []string) error {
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
	if text := withLines(withoutOwnHosts(before), markHosts(args[2:])...); text != before {
		replaceFile("/etc/hosts", text)
	}
	return nil
}

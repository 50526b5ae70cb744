package shim

import (
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// mode is what differs between the ways to start a process. It is chosen once:
//
//	hostSandbox        a host command, such as bubblewrap, builds the sandbox
//	preparedSandbox    the same, before its command is known
//	instanceSandbox    the same, and it serves commands until it is stopped
//	secondSandbox      the same, on an instance's root, and it stops before that instance
//	mainSandbox        the same, and the instance stops with it
//	connectingSandbox  containerd builds it, and its init connects to the shim
//	instanceCommand    an instance's init starts the command
//	mainCommand        the same, and the instance stops with it
type mode interface {
	lifecycle
	events
	messages
	signals
}

// lifecycle is called once, in this order. The process's loop runs between start and finish.
type lifecycle interface {
	// start returns an error only if there is nothing to wait for.
	start() error
	// finish writes the verdict, also if start failed.
	finish() error
	// release runs when the daemon can read the verdict.
	release()
}

type events interface {
	// descriptors returns what the loop also polls, or -1. It returns when end is readable, and
	// calls onEvent when event is.
	descriptors() (end, event int)
	onEvent()
	// over reports whether the loop has nothing left to wait for.
	over() bool
}

// messages sees each message before the process does.
type messages interface {
	// receive gets those from the sandbox. It must check their sender.
	receive(msg []byte, pid int) (handled bool)
	// serve gets the daemon's requests. A nil reply takes over conn. file remains the caller's.
	serve(conn int, request []byte, file int) (reply []byte, handled bool)
}

type signals interface {
	// terminate begins a stop, whose cause the outcome has.
	terminate()
	// kill ends the sandbox without the help of its init.
	kill()
}

// modeOf returns the mode of a process that has a shim of its own. dir is an absolute path.
func modeOf(p *process, dir string) mode {
	base := sandbox{p: p, cgroups: p.spec.Cgroups, initFD: -1}
	host := hostSandbox{sandbox: base, dir: dir}
	switch spec := &p.spec; {
	case spec.Launch == wire.LaunchConnect:
		return &connectingSandbox{sandbox: base}
	case spec.Prepared:
		return &preparedSandbox{hostSandbox: host}
	case spec.Serve:
		return &instanceSandbox{hostSandbox: host, drained: -1, mainConn: -1}
	case spec.Main != nil:
		return &mainSandbox{secondSandbox: secondSandbox{hostSandbox: host, hold: -1}}
	case spec.Join != "" && spec.Command != nil:
		return &secondSandbox{hostSandbox: host, hold: -1}
	}
	return &host
}

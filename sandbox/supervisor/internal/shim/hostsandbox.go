package shim

import (
	"fmt"
	"io"
	"os"
	"strings"

	"skerry.internal/internal/linux/exitcause"
	"skerry.internal/sandbox/supervisor/internal/proc"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// hostSandbox is the mode in which a child of the shim builds the sandbox.
type hostSandbox struct {
	sandbox
	dir string // absolute
}

func (h *hostSandbox) start() (err error) {
	p := h.p
	if err := h.becomeReaper(); err != nil {
		return err
	}
	if err := p.network.openGroup(p.spec.Link); err != nil {
		return err
	}
	if h.reaper.imageServer, err = startImageServer(h.dir, &p.spec); err != nil {
		return err
	}
	if p.child, err = launchServed(h.dir, &p.spec, h.reaper.imageServer); err != nil {
		return err
	}
	p.identity.Family = p.child.family
	if p.spec.Root != nil {
		p.identity.Host, _, _ = proc.Identify(p.child.pid) // it is not reaped yet
	}
	h.reaper.start(p.child.pid)
	go h.toEnter().Warm(p.child.pid)
	// This overlaps with the building of the sandbox, where no command runs until letGo.
	if err := h.prepare(); err != nil {
		p.breakOff(err.Error())
	}
	return nil
}

func (h *hostSandbox) descriptors() (end, event int) { return h.reaper.event, -1 }

func (*hostSandbox) onEvent() {}

func (*hostSandbox) over() bool { return false }

func (h *hostSandbox) receive(msg []byte, pid int) bool { return h.handshake(msg, pid, h.identify) }

// identify accepts a child of the host command. That is not reaped while the host command
// lives, so its pid cannot have been reused.
func (h *hostSandbox) identify(pid int) (proc.ID, bool) {
	id, parent, err := proc.Identify(pid)
	if isGone(err) {
		return goneInit(pid), true
	}
	return id, err == nil && (parent == h.p.child.pid || parent == os.Getpid())
}

func (h *hostSandbox) finish() error {
	h.explainSetup()
	return h.sandbox.finish()
}

// explainSetup reads what the host command said about a sandbox that it could not set up.
func (h *hostSandbox) explainSetup() {
	if !h.endedInSetup() {
		return
	}
	f := os.NewFile(uintptr(h.p.child.err), "stderr")
	defer f.Close()
	b, _ := io.ReadAll(io.LimitReader(f, 4<<10))
	said := strings.TrimSpace(string(b))
	if strings.Contains(said, "Creating new namespace failed") && (strings.Contains(said, "ENOSPC") || strings.Contains(said, "No space left")) {
		said = errNamespaceLimit.Error()
	}
	h.p.out.broken = fmt.Sprintf("the sandbox could not be set up: %s (%s)", said, describe(h.reaper.hostStatus()))
	if strings.Contains(said, "Can't chdir to") { // bubblewrap reports only text
		h.p.out.brokenCause = exitcause.ChdirFailed
	} else if strings.Contains(said, wire.ErrRootNotMounted.Error()) {
		h.p.out.brokenCause = exitcause.RootNotMounted
	}
}

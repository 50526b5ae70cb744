// Package nshold keeps the mount namespaces of ended sandboxes allocated, so that no new one gets their address.
//
// Ascend's driver knows a chip's owner by that address and holds no reference to it. If a new
// sandbox has the address of one that the driver still knows, the driver confuses their chips, and a
// second later takes them away (uda_access.c). Waiting does not help: from Linux 5.17 on, the driver only
// forgets a namespace when another process calls it.
//
// A supervisor connects, sends its namespaces, and disconnects when the sandbox has ended. A lease's are released
// when a later probe has had one of the devices, because opening a device makes the driver forget its last
// owner. A probe that was cut off may not have opened it, and releases nothing. An idle device keeps
// the namespaces of its last few probes.
//
// The holder is a process of its own, because the driver's records outlast a restart of the daemon.
// The daemon starts it and stays connected (client.go), and the next daemon finds it by its socket.
package nshold

import (
	"errors"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// unprobed is how long a namespace, and with it a lease's mounts, waits for a probe that may never come.
	unprobed = time.Minute
	// keptProbes allows for probes that open no device, such as a query whose tool is missing.
	keptProbes = 4
	// probeMark starts the label of a probe.
	probeMark = "probe"
	maxLabel  = 16 << 10
)

// CutOff is the last message of a supervisor whose sandbox did not exit by itself.
const CutOff = "cut-off"

// Label returns the message with which a supervisor sends its namespaces.
func Label(probe bool, devices []string) string {
	kind := "lease"
	if probe {
		kind = probeMark
	}
	return kind + " " + strings.Join(devices, " ")
}

// holder holds namespaces. The zero value is ready.
type holder struct {
	mu        sync.Mutex
	sandboxes []*sandbox
}

// sandbox is one connection. That of a daemon has no namespaces.
type sandbox struct {
	conn       *os.File
	devices    []string
	probe      bool
	namespaces []int
	ended      bool
	// replaces are the sandboxes that had ended when this probe began.
	replaces []*sandbox
	// replaced counts the probes that began after its end.
	replaced int
}

// admit follows a new connection, which must be non-blocking, until its end.
func (h *holder) admit(conn int) {
	s := &sandbox{conn: os.NewFile(uintptr(conn), "supervisor")}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.sandboxes = append(h.sandboxes, s)
	go h.follow(s)
}

// needed reports whether a daemon or a supervisor is connected, or was within the time unprobed.
func (h *holder) needed() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.ContainsFunc(h.sandboxes, func(s *sandbox) bool { return !s.staysIdle() })
}

// staysIdle reports whether the sandbox is an ended probe, which only later probes release.
func (s *sandbox) staysIdle() bool { return s.ended && s.probe && len(s.devices) > 0 }

func (h *holder) follow(s *sandbox) {
	defer h.end(s)
	raw, err := s.conn.SyscallConn()
	if err != nil {
		return
	}
	label, control := make([]byte, maxLabel), make([]byte, unix.CmsgSpace(4))
	for {
		var n, controlLen int
		waitErr := raw.Read(func(fd uintptr) bool {
			n, controlLen, _, _, err = unix.Recvmsg(int(fd), label, control, unix.MSG_CMSG_CLOEXEC)
			return !errors.Is(err, unix.EAGAIN)
		})
		if waitErr != nil || err != nil || n == 0 {
			return
		}
		if string(label[:n]) == CutOff {
			h.cutOff(s)
		}
		messages, _ := unix.ParseSocketControlMessage(control[:controlLen]) // without one, there is nothing to hold
		for i := range messages {
			fds, _ := unix.ParseUnixRights(&messages[i])
			h.add(s, string(label[:n]), fds)
		}
	}
}

// cutOff makes a probe release nothing. It is then held as a lease is, so such probes cannot pile up.
func (h *holder) cutOff(s *sandbox) {
	h.mu.Lock()
	defer h.mu.Unlock()
	s.probe = false
	s.replaces = nil
}

func (h *holder) add(s *sandbox, label string, namespaces []int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	kind, devices, _ := strings.Cut(label, " ")
	s.probe = kind == probeMark
	s.devices = strings.Fields(devices)
	s.namespaces = append(s.namespaces, namespaces...)
	for _, old := range h.sandboxes {
		if s.probe && old.ended && slices.ContainsFunc(old.devices, func(d string) bool { return slices.Contains(s.devices, d) }) {
			old.replaced++
			if !old.probe || old.replaced >= keptProbes {
				s.replaces = append(s.replaces, old)
			}
		}
	}
}

func (h *holder) end(s *sandbox) {
	_ = s.conn.Close()
	h.mu.Lock()
	replaced := s.replaces
	s.ended, s.replaces = true, nil
	staysIdle := s.staysIdle()
	h.mu.Unlock()
	h.release(replaced...)
	if !staysIdle {
		time.AfterFunc(unprobed, func() { h.release(s) })
	}
}

// release closes without mu, because the last descriptor of a namespace unmounts its file systems.
func (h *holder) release(old ...*sandbox) {
	var namespaces []int
	h.mu.Lock()
	for _, s := range old {
		namespaces, s.namespaces = append(namespaces, s.namespaces...), nil
	}
	h.sandboxes = slices.DeleteFunc(h.sandboxes, func(s *sandbox) bool { return slices.Contains(old, s) })
	h.mu.Unlock()
	for _, fd := range namespaces {
		_ = unix.Close(fd)
	}
}

// Package nshold keeps the mount namespaces of ended sandboxes allocated, so that no new one gets their address.
//
// Ascend's driver knows a chip's owner by that address and holds no reference to it. If a new
// sandbox has the address of one that the driver still knows, the driver confuses their chips, and a
// second later takes them away (uda_access.c). Waiting does not help: from Linux 5.17 on, the driver only
// forgets a namespace when another process calls it.
//
// A supervisor connects, sends its namespaces, and disconnects when the sandbox has ended. A lease's are released
// when a later probe has had one of the devices, because opening a device makes the driver forget its last
// owner. An idle device keeps the namespaces of its last few probes.
package nshold

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

const (
	socketName = "namespaces.sock"
	// unprobed is how long a namespace, and with it a lease's mounts, waits for a probe that may never come.
	unprobed = time.Minute
	// keptProbes allows for probes that open no device, such as a query whose tool is missing.
	keptProbes = 4
	// probeMark starts the label of a probe.
	probeMark = "probe"
	maxLabel  = 16 << 10
)

// Label returns the message with which a supervisor sends its namespaces.
func Label(probe bool, devices []string) string {
	kind := "lease"
	if probe {
		kind = probeMark
	}
	return kind + " " + strings.Join(devices, " ")
}

// Holder holds namespaces. The zero value is ready, and listens from the first call of Socket on.
type Holder struct {
	serving sync.WaitGroup

	mu        sync.Mutex
	listener  *net.UnixListener
	closed    bool
	sandboxes []*sandbox
}

type sandbox struct {
	conn       *net.UnixConn
	devices    []string
	probe      bool
	namespaces []int
	ended      bool
	// replaces are the sandboxes that had ended when this probe began.
	replaces []*sandbox
	// replaced counts the probes that began after its end.
	replaced int
}

// Socket returns the path in dir to which supervisors connect.
func (h *Holder) Socket(dir string) (string, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	path := filepath.Join(dir, socketName)
	if h.listener != nil || h.closed {
		return path, nil
	}
	listener, err := listen(dir)
	if err != nil {
		return "", fmt.Errorf("listen on %s: %w", path, err)
	}
	h.listener = listener
	h.serving.Go(h.accept)
	return path, nil
}

// listen goes through a descriptor, because a socket's path may have only 108 bytes.
func listen(dir string) (*net.UnixListener, error) {
	parent, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	defer parent.Close()
	short := fmt.Sprintf("/proc/self/fd/%d/%s", parent.Fd(), socketName)
	if err := os.Remove(short); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	listener, err := net.ListenUnix("unixpacket", &net.UnixAddr{Name: short})
	if err != nil {
		return nil, err
	}
	listener.SetUnlinkOnClose(false)
	if err := os.Chmod(short, 0o600); err != nil {
		return nil, errors.Join(err, listener.Close())
	}
	return listener, nil
}

func (h *Holder) accept() {
	for {
		conn, err := h.listener.AcceptUnix()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil { // out of descriptors; a waiting message holds its namespace too
			time.Sleep(100 * time.Millisecond)
			continue
		}
		s := &sandbox{conn: conn}
		h.mu.Lock()
		if h.closed {
			_ = conn.Close()
		}
		h.sandboxes = append(h.sandboxes, s)
		h.mu.Unlock()
		h.serving.Go(func() { h.follow(s) })
	}
}

func (h *Holder) follow(s *sandbox) {
	defer h.end(s)
	label, control := make([]byte, maxLabel), make([]byte, unix.CmsgSpace(4))
	for {
		n, controlLen, _, _, err := s.conn.ReadMsgUnix(label, control)
		if err != nil || n == 0 {
			return
		}
		messages, _ := unix.ParseSocketControlMessage(control[:controlLen]) // without one, there is nothing to hold
		for i := range messages {
			fds, _ := unix.ParseUnixRights(&messages[i])
			h.add(s, string(label[:n]), fds)
		}
	}
}

func (h *Holder) add(s *sandbox, label string, namespaces []int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	kind, devices, _ := strings.Cut(label, " ")
	s.probe, s.devices, s.namespaces = kind == probeMark, strings.Fields(devices), append(s.namespaces, namespaces...)
	for _, old := range h.sandboxes {
		if s.probe && old.ended && slices.ContainsFunc(old.devices, func(d string) bool { return slices.Contains(s.devices, d) }) {
			old.replaced++
			if !old.probe || old.replaced >= keptProbes {
				s.replaces = append(s.replaces, old)
			}
		}
	}
}

func (h *Holder) end(s *sandbox) {
	_ = s.conn.Close()
	h.mu.Lock()
	replaced, staysIdle := s.replaces, s.probe && len(s.devices) > 0
	s.ended, s.replaces = true, nil
	h.mu.Unlock()
	h.release(replaced...)
	if !staysIdle {
		time.AfterFunc(unprobed, func() { h.release(s) })
	}
}

// release closes without mu, because the last descriptor of a namespace unmounts its file systems.
func (h *Holder) release(old ...*sandbox) {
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

// Close releases all namespaces.
func (h *Holder) Close() {
	h.mu.Lock()
	h.closed = true
	if h.listener != nil {
		_ = h.listener.Close()
	}
	for _, s := range h.sandboxes {
		_ = s.conn.Close()
	}
	h.mu.Unlock()
	h.serving.Wait()
	h.mu.Lock()
	all := slices.Clone(h.sandboxes)
	h.mu.Unlock()
	h.release(all...)
}

package shim

import (
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/nshold"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// holder is the connection to the process that keeps the sandbox's mount namespaces allocated.
// Its methods do nothing on nil, and may be called concurrently.
type holder struct {
	conn  int
	label []byte
}

// dialHolder returns nil if there is none, as after the holder was killed. It must be
// called before the stage covers any path.
func dialHolder(h *wire.NamespaceHolder) *holder {
	if h == nil {
		return nil
	}
	dir, err := unix.Open(filepath.Dir(h.Socket), unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil
	}
	defer unix.Close(dir)
	conn, err := wire.Dial(fmt.Sprintf("/proc/self/fd/%d/%s", dir, filepath.Base(h.Socket)), unix.SOCK_SEQPACKET)
	if err != nil {
		return nil
	}
	return &holder{conn: conn, label: []byte(h.Label)}
}

// send passes on the mount namespaces of a process's threads. In an instance's init, one
// thread has that of the main process.
func (h *holder) send(pid int) {
	if h == nil {
		return
	}
	links, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/ns/mnt", pid))
	sent := map[string]bool{}
	for _, link := range links {
		name, err := os.Readlink(link)
		if err != nil || sent[name] {
			continue
		}
		if fd, err := unix.Open(link, unix.O_RDONLY|unix.O_CLOEXEC, 0); err == nil {
			sent[name] = wire.Send(h.conn, h.label, fd) == nil
			unix.Close(fd)
		}
	}
}

// end reports that the sandbox has ended.
func (h *holder) end(exit wire.Exit) {
	if h == nil {
		return
	}
	if exit.Kind != wire.KindExited {
		_ = wire.Send(h.conn, []byte(nshold.CutOff)) // it fails only if the holder is gone
	}
	_ = unix.Shutdown(h.conn, unix.SHUT_WR)
}

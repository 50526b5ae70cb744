package shim

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/memwatch"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// openMemoryWatch prepares to enforce a limit that no cgroup does. It must precede the command, which could
// redirect the paths of the sandbox's mounts.
func (s *sandbox) openMemoryWatch() (err error) {
	spec := &s.p.spec
	if spec.Limits.MemoryBytes == 0 || limitedByCgroup(spec, "memory") {
		return nil
	}
	c := memwatch.Config{Limit: int64(spec.Limits.MemoryBytes), MayRest: spec.Serve, Kill: s.killForMemory, KillAll: s.reaper.kill}
	if c.Proc, c.Tmpfs, err = openMemoryMounts(s.p.identity.Init.PID); err == nil {
		s.memory, err = memwatch.New(c)
	}
	if err != nil {
		return fmt.Errorf("measure the sandbox's memory for its limit: %w", err)
	}
	return nil
}

// killForMemory does what cgroup v2 is set to do: an instance loses one process, and a command all.
// It runs in the watch's goroutine.
func (s *sandbox) killForMemory(pid int) {
	s.oom.Add()
	order := []byte{wire.MsgKill}
	if s.p.spec.Serve {
		order = wire.EncodeKillOne(pid)
	}
	_ = wire.Send(s.p.child.control, order) // otherwise the watch ends the sandbox
}

// openMemoryMounts opens the /proc of init's sandbox, and each tmpfs that is not the host's.
func openMemoryMounts(init int) (procDir int, tmpfs []int, _ error) {
	inside, err := readMountTable(init)
	if err != nil {
		return -1, nil, err
	}
	outside, err := readMountTable(os.Getpid())
	if err != nil {
		return -1, nil, err
	}
	seen := map[string]bool{}
	for _, m := range outside {
		seen[m.device] = true
	}
	procDir, err = -1, errors.New("it has no /proc")
	for _, m := range inside.visible() {
		path := fmt.Sprintf("/proc/%d/root%s", init, m.point)
		switch {
		case seen[m.device]:
		case m.kind == "proc":
			procDir, err = unix.Open(path, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
			seen[m.device] = true
		case m.kind == "tmpfs" && !m.has("ro"):
			// One below a directory that the daemon's user cannot enter has only its own size as a limit.
			if fd, err := unix.Open(path, unix.O_PATH|unix.O_CLOEXEC, 0); err == nil {
				tmpfs, seen[m.device] = append(tmpfs, fd), true
			}
		}
	}
	return procDir, tmpfs, err
}

package ondemand

import (
	"fmt"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// The server locks one byte of the log while it lives. The supervisor locks another while it needs the server.
const serverLock, supervisorLock = 0, 1

func openLocked(name string, lock int64) (*os.File, error) {
	log, err := os.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	if err := unix.FcntlFlock(log.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_RDLCK, Start: lock, Len: 1}); err != nil {
		_ = log.Close()
		return nil, err
	}
	return log, nil
}

func unlock(log *os.File, lock int64) {
	_ = unix.FcntlFlock(log.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_UNLCK, Start: lock, Len: 1}) // the last close does it too
}

// adoptLock replaces the lock that a server has inherited with one of its process. That kind
// names its holder, and the kernel releases it before it disconnects the mount.
func adoptLock(log *os.File) {
	if err := unix.FcntlFlock(log.Fd(), unix.F_SETLK, &unix.Flock_t{Type: unix.F_RDLCK, Start: serverLock, Len: 1}); err == nil {
		unlock(log, serverLock)
	}
}

// holder returns a positive pid only for the lock of a process that the caller can see.
func holder(log *os.File, lock int64) (pid int, locked bool) {
	found := unix.Flock_t{Type: unix.F_WRLCK, Start: lock, Len: 1}
	err := unix.FcntlFlock(log.Fd(), unix.F_OFD_GETLK, &found)
	return int(found.Pid), err != nil || found.Type != unix.F_UNLCK
}

func isLocked(log *os.File, lock int64) bool {
	_, locked := holder(log, lock)
	return locked
}

// serverHasEnded includes a server that is being killed, because reads already fail while it has its lock.
func serverHasEnded(log *os.File) bool {
	if pid, _ := holder(log, serverLock); pid > 0 && IsBeingKilled(pid) {
		return true
	}
	return !isLocked(log, serverLock)
}

// serverIsStopped reports whether a signal or a debugger has suspended the server, which then cannot log the waits.
func serverIsStopped(log *os.File) bool {
	pid, _ := holder(log, serverLock)
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	return strings.Contains(strings.ToLower(string(status)), "\nstate:\tt")
}

// IsBeingKilled reports whether SIGKILL is known to be pending for a thread or its process.
func IsBeingKilled(thread int) bool {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", thread))
	_, rest, _ := strings.Cut(string(status), "\nSigPnd:")
	var own, shared uint64
	_, _ = fmt.Sscanf(rest, "%x\nShdPnd: %x", &own, &shared) // they stay 0 for a thread that has gone
	return (own|shared)&(1<<(unix.SIGKILL-1)) != 0
}

package waittest

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"golang.org/x/sys/unix"
)

// WhileRunning is For with a condition that a child process brings about. It fails as soon as that has exited.
func WhileRunning(t testing.TB, child *os.Process, what string, check func() error) {
	t.Helper()
	For(t, what, func() error {
		t.Helper()
		gone := Exited(child) // first, because the child may fulfil the condition and then exit
		err := check()
		if err != nil && gone {
			t.Fatalf("process %d has exited before: %s: %v", child.Pid, what, err)
		}
		return err
	})
}

// Freeze sends SIGSTOP, and waits until all threads of the process have stopped. On a busy
// machine, they can serve requests long after the signal. A process that has ended needs no wait.
func Freeze(t testing.TB, pid int) {
	t.Helper()
	if err := unix.Kill(pid, unix.SIGSTOP); err != nil && !errors.Is(err, unix.ESRCH) {
		t.Fatal(err)
	}
	Until(t, fmt.Sprint("process ", pid, " stops"), func() bool { return !hasActiveThread(pid) })
}

var active = regexp.MustCompile(`(?m)^State:\s[RS]`)

// hasActiveThread ignores a thread in an uninterruptible wait, which stops before it runs again.
func hasActiveThread(pid int) bool {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", pid)) // the pattern is valid
	return slices.ContainsFunc(threads, func(file string) bool {
		status, _ := os.ReadFile(file) // the thread may have ended
		return active.Match(status)
	})
}

// Exited reports whether a child has ended. It leaves the status to the child's Wait.
func Exited(child *os.Process) bool {
	changed, err := hasChanged(child, unix.WEXITED)
	return changed || errors.Is(err, unix.ECHILD)
}

// Suspended reports whether a signal has stopped a child.
func Suspended(child *os.Process) bool {
	changed, _ := hasChanged(child, unix.WSTOPPED) // a child that has ended is not suspended
	return changed
}

func hasChanged(child *os.Process, state int) (bool, error) {
	var info unix.Siginfo
	err := unix.Waitid(unix.P_PID, child.Pid, &info, state|unix.WNOHANG|unix.WNOWAIT, nil)
	return info.Signo != 0, err
}

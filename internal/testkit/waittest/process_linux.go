package waittest

import (
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

// WhileRunning is For with a condition that a child process brings about. It fails as soon as that has exited.
func WhileRunning(t testing.TB, child *os.Process, what string, check func() error) {
	t.Helper()
	For(t, what, func() error {
		t.Helper()
		gone := exited(child) // first, because the child may fulfil the condition and then exit
		err := check()
		if err != nil && gone {
			t.Fatalf("process %d has exited before: %s: %v", child.Pid, what, err)
		}
		return err
	})
}

// exited leaves the status to the child's Wait.
func exited(child *os.Process) bool {
	var info unix.Siginfo
	err := unix.Waitid(unix.P_PID, child.Pid, &info, unix.WEXITED|unix.WNOHANG|unix.WNOWAIT, nil)
	return err == unix.ECHILD || info.Signo != 0 //nolint:errorlint // a bare errno
}

package sandboxinit

import (
	"errors"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/wire"
)

// The test adopts the leader, as init does.
func TestLeadersParentWaitsAndLeavesTheStatus(t *testing.T) {
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 0, 0, 0, 0) })
	for _, c := range []struct {
		name, program string
		paused        bool
		code          int
		errno         syscall.Errno
	}{
		{name: "lent memory", program: "/bin/sh", code: 7},
		{name: "copied memory", program: "/bin/sh", paused: true, code: 7},
		{name: "a failed exec", program: "/missing", code: codeNotFound, errno: unix.ENOENT},
	} {
		t.Run(c.name, func(t *testing.T) {
			plan, err := newLeaderPlan([]string{c.program}, []string{"sh", "-c", "exit 7"}, nil, nil)
			if err != nil {
				t.Fatal(err)
			}
			plan.ownParent, plan.reportsPlace = true, true
			plan.startsPaused, plan.caps.needed = c.paused, false
			leader, err := plan.start()
			if err != nil {
				t.Fatal(err)
			}
			var errno syscall.Errno
			if failure, failed := errors.AsType[*wire.StartFailure](plan.awaitExec(c.program)); failed {
				errno = failure.Errno
			}
			var codes []int
			for range 2 {
				var status syscall.WaitStatus
				pid, err := syscall.Wait4(-1, &status, 0, nil)
				if err != nil {
					t.Fatal(err)
				}
				if pid == leader {
					codes = append(codes, status.ExitStatus())
				} else if status != 0 {
					t.Errorf("the parent ended with the status %#x", status)
				}
			}
			if errno != c.errno || len(codes) != 1 || codes[0] != c.code {
				t.Errorf("errno %d and exit codes %v, want %d and %d", errno, codes, c.errno, c.code)
			}
		})
	}
}

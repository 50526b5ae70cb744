package sandboxinit

import (
	"errors"
	"os"
	"runtime"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/passwd"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// The test adopts the leader, as init does.
func TestLeadersParentWaitsAndLeavesTheStatus(t *testing.T) {
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 0, 0, 0, 0) })
	for _, c := range []struct {
		name, program   string
		paused, borrows bool
		code            int
		errno           syscall.Errno
	}{
		{name: "lent memory", program: "/bin/sh", code: 7},
		{name: "init's memory", program: "/bin/sh", borrows: true, code: 7},
		{name: "a failed exec in init's memory", program: "/missing", borrows: true, code: codeNotFound, errno: unix.ENOENT},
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
			if c.borrows {
				plan.borrowMemory()
			}
			defer runtime.KeepAlive(plan)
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

func TestI7OnlyALeaderThatKeepsInitsUserBorrowsItsMemory(t *testing.T) {
	uid, gid := uint32(os.Geteuid()), uint32(os.Getegid())
	for name, c := range map[string]struct {
		plan    *leaderPlan
		borrows bool
	}{
		"no user":          {&leaderPlan{ownParent: true}, true},
		"init's user":      {&leaderPlan{ownParent: true, user: &passwd.Account{UID: uid, GID: gid}}, true},
		"another user":     {&leaderPlan{ownParent: true, user: &passwd.Account{UID: uid + 1, GID: gid}}, false},
		"another group":    {&leaderPlan{ownParent: true, user: &passwd.Account{UID: uid, GID: gid + 1}}, false},
		"a user namespace": {&leaderPlan{ownParent: true, alias: os.Stdin}, false},
		"a pause":          {&leaderPlan{ownParent: true, startsPaused: true}, false},
		"no parent":        {&leaderPlan{}, false},
	} {
		c.plan.borrowMemory()
		if borrows := c.plan.loan != nil; borrows != (c.borrows && canLend) {
			t.Errorf("%s: borrows is %v", name, borrows)
		}
	}
}

package sandboxinit

import (
	"os/exec"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/testkit/waittest"
)

func TestOnlyASignalThatStaysBlockedCanBeReceived(t *testing.T) {
	const block = `use POSIX; $term = POSIX::SigSet->new(SIGTERM); sigprocmask SIG_BLOCK, $term; syswrite STDOUT, "."; `
	for name, tc := range map[string]struct {
		script    string
		limit     time.Duration
		discarded bool
	}{
		// A shell that loses its CPU during a fork looks the same.
		"busy, and then unblocks it": {`1 while (times)[0] < 0.1; sigprocmask SIG_UNBLOCK, $term; sleep`, waittest.Limit(t), true},
		"idle":                       {`sleep`, 24 * time.Hour, false},
		"always busy":                {`1 while 1`, busyLimit, false},
	} {
		t.Run(name, func(t *testing.T) {
			cmd := exec.CommandContext(t.Context(), "perl", "-e", block+tc.script)
			blocked, err := cmd.StdoutPipe()
			if err != nil {
				t.Fatal(err)
			}
			if err := cmd.Start(); err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = cmd.Wait() }) // the end of the test's context kills it
			if _, err := blocked.Read(make([]byte, 1)); err != nil {
				t.Fatal(err)
			}
			if got := discards(cmd.Process.Pid, unix.SIGTERM, tc.limit); got != tc.discarded {
				t.Errorf("SIGTERM counts as discarded: %v", got)
			}
		})
	}
}

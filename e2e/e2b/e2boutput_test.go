package e2b

import (
	"crypto/sha256"
	"fmt"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/suitetest"
)

// The output is more than the log holds.
func TestE2BDeliversLargeOutput(t *testing.T) {
	t.Parallel()
	s := create(devtest.NewE2B(t, "limits: {log_head: 1MiB, log_tail: 1MiB}", "", "--fake-npus", "1"), "{}")
	head := fmt.Sprint("head -c ", suitetest.Size(20_000_000, 50_000_000))
	want := s.output(e2bProcess+"Start", e2bCommand(head+" /dev/urandom | tee /tmp/file | sha256sum", nil))
	for _, chips := range []string{"0", "1"} {
		sum, size, status := sha256.New(), 0, ""
		err := s.events(e2bProcess+"Start", e2bCommand(head+" /tmp/file", map[string]string{"SKERRY_NPU": chips}), func(e e2bEvent) bool {
			if e.Event.Start != nil { // the reader falls behind
				s.prints("sha256sum /tmp/file >/dev/null", "")
			}
			if e.Event.End != nil {
				status = e.Event.End.Status
			}
			size += len(e.Event.Data["stdout"])
			sum.Write(e.Event.Data["stdout"])
			return true
		})
		if got := fmt.Sprintf("%x  -\n", sum.Sum(nil)); err != nil || got != want || status != "exit status 0" {
			t.Errorf("with %s chips: %d bytes with the digest %q, %q, %v; want %q", chips, size, got, status, err, want)
		}
	}
	// A command that waits for its reader can be killed.
	devtest.WantTexts(t, s.interrupted(e2bCommand("yes", nil), func(pid int) {
		s.prints("sha256sum /tmp/file >/dev/null", "")
		s.envd(200, "POST "+e2bProcess+"SendSignal", selecting(pid, `,"signal":"SIGNAL_SIGKILL"`))
	}), "signal: ")
}

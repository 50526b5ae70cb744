package live

import (
	"strings"
	"testing"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestHintNamesTheLimitOfThreadsAfterAHangOrAnAbort(t *testing.T) {
	for _, c := range []struct{ kind, stderr, want string }{
		{skerryv1.VerdictTimedOut, "(raylet) what():  thread: Resource temporarily unavailable", "limits.processes"},
		{skerryv1.VerdictSignaled, "  what():  Resource temporarily unavailable", "limits.processes"},
		{skerryv1.VerdictTimedOut, "read: Resource temporarily unavailable", "timeout_s"},
		{skerryv1.VerdictOOMKilled, "can't start new thread", "memory limit"},
	} {
		if got, decided := (Ending{Verdict: &skerryv1.Verdict{Kind: c.kind}, Stderr: c.stderr}).SandboxHint(); !decided || !strings.Contains(got, c.want) {
			t.Errorf("%+v: %q", c, got)
		}
	}
}

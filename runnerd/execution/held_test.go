package execution

import (
	"testing"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestCutOffDetailNamesTheCause(t *testing.T) {
	e := &Engine{live: &liveSet{cutOff: &skerryv1.PoolProblem{Reason: "PREEMPTED"}}}
	const cause = "the pilot's allocation ended (PREEMPTED)"
	for _, c := range []struct{ kind, detail, want string }{
		{skerryv1.VerdictCancelled, cutOffReason + "; the command was ended by SIGTERM", cause + "; the command was ended by SIGTERM"},
		{skerryv1.VerdictSignaled, "", cause},
		{skerryv1.VerdictLost, "no verdict", cause + "; no verdict"},
		{skerryv1.VerdictExited, "", ""},
	} {
		v := &skerryv1.Verdict{Kind: c.kind, Detail: c.detail}
		if e.markCutOff(&live{}, v); v.Detail != c.want {
			t.Errorf("%s: %q, want %q", c.kind, v.Detail, c.want)
		}
	}
}

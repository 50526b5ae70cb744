package ending

import (
	"testing"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestOnlyAGangsOwnEndLooksLikeADeadline(t *testing.T) {
	for code, want := range map[int32]bool{3: false, TimeoutExitCode: true} {
		stopped := &skerryv1.Verdict{Kind: skerryv1.VerdictCancelled}
		Suspect(stopped, Suspicion{ImageWait, "it waited"})
		gang := &skerryv1.Execution{Verdict: &skerryv1.Verdict{Kind: skerryv1.VerdictExited, ExitCode: &code}, Ranks: []*skerryv1.Rank{{Verdict: stopped}, {}}}
		SuspectRanks(gang)
		if got := gang.Verdict.Suspicions; len(got) != 1 || got[0].Deadline != want {
			t.Errorf("after the exit code %d, want one suspicion with the deadline %v: %v", code, want, got)
		}
	}
}

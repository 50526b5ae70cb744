package cli

import (
	"testing"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// A command that ended by itself and left its workspace over a quota keeps its
// own exit code, unless that says that all is well.
func TestExitCodeOverQuota(t *testing.T) {
	for own, want := range map[int32]int{0: 1, 3: 3, 255: 255} {
		code, note := exitCode(&skerryv1.Execution{State: skerryv1.StateFailed,
			Verdict: &skerryv1.Verdict{Kind: skerryv1.VerdictQuotaExceeded, ExitCode: &own, Limit: "workspace_bytes"}})
		if code != want || note == "" {
			t.Errorf("a command that ended with %d gives %d, want %d", own, code, want)
		}
	}
}

func TestWhatASnapshotLacksIsTold(t *testing.T) {
	socket, deep := &skerryv1.Skipped{Path: "s", Kind: "socket", Reason: "special file"}, &skerryv1.Skipped{Path: "a/\nb", Kind: "dir", Reason: "nested too deep"}
	for want, s := range map[string]*skerryv1.Snapshot{
		"":                                 {Skipped: []*skerryv1.Skipped{socket}, SkippedCount: 1},
		"a/\u00b7b (dir: nested too deep)": {Skipped: []*skerryv1.Skipped{deep}, SkippedCount: 1},
		"a/\u00b7b (dir: nested too deep) and others, 7 in all": {Skipped: []*skerryv1.Skipped{socket, deep}, SkippedCount: 7},
	} {
		if got := notStored(s); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
	if got := notStored(nil); got != "" {
		t.Errorf("no snapshot: %q", got)
	}
}

package process

import (
	"testing"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestEndNamesItsCause(t *testing.T) {
	for _, c := range []struct {
		verdict         *skerryv1.Verdict
		message, stderr string
	}{
		{&skerryv1.Verdict{Kind: skerryv1.VerdictOOMKilled, ExitCode: new(int32(1)), Detail: "memory", Hint: "more"}, "exit status 1: memory; more", "\nskerry: memory; more\n"},
		{&skerryv1.Verdict{Kind: skerryv1.VerdictQuotaExceeded, Detail: "disk"}, "signal: killed: disk", "\nskerry: disk\n"},
		{&skerryv1.Verdict{Kind: skerryv1.VerdictExited, ExitCode: new(int32(1)), Hint: "other"}, "exit status 1", ""},
		{&skerryv1.Verdict{Kind: skerryv1.VerdictSignaled, Signal: "SIGSEGV"}, "signal: segmentation fault", ""},
	} {
		var message, stderr string
		out := &output{send: func(r *streamResponse) error {
			stderr += string(r.Event.Data["stderr"])
			if r.Event.End != nil {
				message = r.Event.End.Error
			}
			return nil
		}}
		if err := out.finish(&skerryv1.Execution{Verdict: c.verdict}); err != nil || message != c.message || stderr != c.stderr {
			t.Errorf("%v: got %q, %q, %v", c.verdict, message, stderr, err)
		}
	}
}

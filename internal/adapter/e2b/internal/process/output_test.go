package process

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestOutputWithAGapIsAnError(t *testing.T) {
	type page = skerryv1.FollowExecutionLogsResponse
	at := func(next uint64, cursors ...uint64) *page {
		p := &page{NextCursor: next}
		for _, cursor := range cursors {
			p.Records = append(p.Records, &skerryv1.LogRecord{Cursor: cursor, Stream: "stdout", Data: []byte("ab")})
		}
		return p
	}
	const gap = "\nskerry: 3 bytes of output are missing here\n"
	for name, c := range map[string]struct {
		pages []*page
		want  string
	}{
		"whole":         {[]*page{at(0), at(4, 0, 2), at(4)}, "abab"},
		"at the start":  {[]*page{at(5, 3)}, gap + "ab"},
		"within a page": {[]*page{at(7, 0, 5)}, "ab" + gap + "ab"},
		"at the end":    {[]*page{at(2, 0), at(5)}, "ab" + gap},
	} {
		t.Run(name, func(t *testing.T) {
			got, ended := "", false
			out := &output{send: func(r *streamResponse) error {
				got += string(r.Event.Data["stdout"]) + string(r.Event.Data["stderr"])
				ended = r.Event.End != nil
				return nil
			}}
			for _, p := range c.pages {
				if err := out.page(p); err != nil {
					t.Fatal(err)
				}
			}
			err := out.finish(&skerryv1.Execution{Verdict: &skerryv1.Verdict{Kind: skerryv1.VerdictExited, ExitCode: new(int32(0))}})
			if whole := !strings.Contains(c.want, gap); got != c.want || ended != whole || (err == nil) != whole {
				t.Errorf("got %q, an end: %t, %v; want %q", got, ended, err, c.want)
			}
		})
	}
}

func TestStalledClientDoesNotHoldTheCommand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var left <-chan struct{}
		got := ""
		out := &output{send: func(r *streamResponse) error {
			if got == "" {
				<-left
			}
			got += string(r.Event.Data["stdout"])
			return nil
		}}
		_, err := out.relay(t.Context(), func(ctx context.Context, handle pageHandler) (_ *skerryv1.Execution, err error) {
			left = ctx.Done()
			for at := out.cursor; at < 3 && err == nil; at++ {
				err = handle(&skerryv1.FollowExecutionLogsResponse{NextCursor: at + 1, Records: []*skerryv1.LogRecord{{Cursor: at, Stream: "stdout", Data: []byte{"abc"[at]}}}})
			}
			return &skerryv1.Execution{}, err
		})
		if err != nil || got != "abc" {
			t.Errorf("got %q, %v", got, err)
		}
	})
}

func TestOnlyAnExitIsASuccess(t *testing.T) {
	for _, kind := range []string{skerryv1.VerdictQuotaExceeded, skerryv1.VerdictCancelled, skerryv1.VerdictOOMKilled, skerryv1.VerdictTimedOut, skerryv1.VerdictLost} {
		if last, err := end(&skerryv1.Execution{Verdict: &skerryv1.Verdict{Kind: kind, ExitCode: new(int32(0))}}); err == nil && last.ExitCode == 0 {
			t.Errorf("%s: %+v", kind, last)
		}
	}
}

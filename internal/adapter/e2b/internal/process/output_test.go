package process

import (
	"strings"
	"testing"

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

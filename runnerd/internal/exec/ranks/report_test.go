package ranks

import (
	"testing"
	"time"

	"skerry.internal/sandbox/supervisor"
)

func TestAnUnfinishedLineWaitsBriefly(t *testing.T) {
	now := time.Now()
	for _, tt := range []struct {
		pieces []string
		age    time.Duration
		want   string
	}{
		{[]string{"a\nb", "c"}, 0, "a\n"},
		{[]string{"a", "\n"}, 0, "a\n"},
		{[]string{"b", "c"}, 0, ""},
		{[]string{"b", "c"}, lineWait, "bc"},
	} {
		page, got := supervisor.LogPage{Next: 7}, ""
		for _, piece := range tt.pieces {
			page.Records = append(page.Records, supervisor.LogRecord{Cursor: page.Next, Time: now.Add(-tt.age), Data: []byte(piece)})
			page.Next += uint64(len(piece))
		}
		page = wholeLines(page, now)
		for _, r := range page.Records {
			got += string(r.Data)
		}
		if got != tt.want || page.Next != 7+uint64(len(got)) {
			t.Errorf("%+v: %q up to %d", tt, got, page.Next)
		}
	}
}

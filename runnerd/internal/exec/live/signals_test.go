package live

import (
	"testing"
	"testing/synctest"
	"time"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestEndedBySignal(t *testing.T) {
	for _, c := range []struct {
		name                 string
		signalled, cut, want bool
		waits                time.Duration
	}{
		{name: "an ordinary end"},
		{name: "a time limit", cut: true},
		{name: "a resumed job", signalled: true, waits: noticeTime},
		{name: "scancel", signalled: true, cut: true, want: true, waits: time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			s, began := NewSet(false), time.Now()
			if c.signalled {
				s.Signalled()
			}
			if c.cut {
				time.AfterFunc(time.Second, func() { s.CutOff(&skerryv1.PoolProblem{}) })
			}
			if got := s.EndedBySignal(t.Context()); got != c.want || time.Since(began) != c.waits {
				t.Errorf("%s: %t after %s", c.name, got, time.Since(began))
			}
			time.Sleep(time.Minute)
			if got := s.EndedBySignal(t.Context()); got != c.want {
				t.Errorf("%s: later %t", c.name, got)
			}
		})
	}
}

package task

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestWaitChangeOr(t *testing.T) {
	for name, tc := range map[string]struct {
		changed, urgent bool
		want            time.Duration
	}{
		"nothing": {want: upkeepEvery},
		"changed": {changed: true, want: ChangeDelay},
		"urgent":  {urgent: true},
		"both":    {changed: true, urgent: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				signal := map[bool]chan struct{}{true: make(chan struct{})}
				close(signal[true])
				start := time.Now()
				if !WaitChangeOr(t.Context(), signal[tc.changed], signal[tc.urgent]) || time.Since(start) != tc.want {
					t.Errorf("waited %v, want %v", time.Since(start), tc.want)
				}
			})
		})
	}
}

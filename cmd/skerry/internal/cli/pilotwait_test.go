package cli

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestTheDefaultWaitLeavesTimeForAPilot(t *testing.T) {
	const pending = "a pilot of pool npu: job 7 is PENDING (Priority)"
	for name, c := range map[string]struct {
		flags        []string
		waitingFor   string
		queued, want time.Duration
	}{
		"slow pilot":    {nil, pending, 119 * time.Second, 150 * time.Second},
		"requested":     {nil, "a pilot of pool npu: one was requested", time.Second, time.Minute},
		"gang":          {nil, "a job of 2 nodes in pool npu: one was requested", time.Second, time.Minute},
		"endless queue": {nil, pending, time.Hour, 630 * time.Second},
		"explicit wait": {[]string{"--wait=30s"}, pending, time.Hour, 30 * time.Second},
		"full pool":     {nil, "a pilot of pool npu: it has its maximum of 1 pilots, and none has the capacity", time.Hour, 30 * time.Second},
		"broken pool":   {nil, "a pilot of pool npu: START_FAILED: job 7 is gone", time.Hour, 30 * time.Second},
		"busy chips":    {nil, "2 devices", time.Hour, 30 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			f, command, began := &runFlags{}, &cobra.Command{}, time.Now()
			f.register(command)
			if err := command.ParseFlags(c.flags); err != nil {
				t.Fatal(err)
			}
			queued := &skerryv1.Execution{State: skerryv1.StateQueued, WaitingFor: c.waitingFor}
			_, err := f.waitRounds(queued, began.Add(f.wait), func(_ *skerryv1.Execution, deadline time.Time) (*skerryv1.Execution, error) {
				time.Sleep(time.Until(deadline)) // virtual time
				if time.Since(began) < c.queued {
					return queued, nil
				}
				return &skerryv1.Execution{State: skerryv1.StateRunning}, nil
			})
			if waited := time.Since(began); err != nil || waited != c.want {
				t.Errorf("%s: waited %v, want %v; %v", name, waited, c.want, err)
			}
		})
	}
}

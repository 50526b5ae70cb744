package allocation

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestClockConfirmsEachDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		c := New(start.Add(2*time.Minute), 30*time.Second)
		// The scheduler extends the job, confirms that end, and then lets it run over once.
		ends := []time.Duration{20 * time.Minute, 20 * time.Minute, 21 * time.Minute, 21 * time.Minute}
		confirm := func(context.Context) {
			c.Set(start.Add(ends[0]), "", "")
			ends = ends[1:]
		}
		var firstCut time.Duration
		err := c.Run(t.Context(), confirm, func(*skerryv1.PoolProblem) {
			if firstCut == 0 {
				firstCut = time.Since(start)
			}
		})
		if firstCut != 19*time.Minute+30*time.Second || !errors.Is(err, ErrEnded) || time.Since(start) != 22*time.Minute {
			t.Errorf("cut after %v, and returned %v after %v", firstCut, err, time.Since(start))
		}
	})
}

func TestShutdownCutsOffALeavingPilotWithoutAskingTheScheduler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		end := time.Now().Add(time.Hour)
		c, cuts := New(end, time.Minute), make(chan string, 8)
		go c.Run(t.Context(), func(context.Context) { t.Error("it asked") }, func(why *skerryv1.PoolProblem) { cuts <- why.Reason })
		for want, reason := range []string{"OUTDATED", skerryv1.PilotShutdown} {
			c.Set(time.Time{}, reason, "")
			synctest.Wait()
			if now, _ := c.Status(); len(cuts) != want || !now.Expires.AsTime().Equal(end) {
				t.Errorf("after %s: %d cuts, %v", reason, len(cuts), now)
			}
		}
	})
}

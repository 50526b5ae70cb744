package outage

import (
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// modelConnection is idle once its latest event is older than that event's limit. With a limit of 0, it never is.
type modelConnection struct {
	*Activity
	last  time.Time
	limit time.Duration
}

func (c *modelConnection) do(event func(), limit time.Duration) {
	event()
	c.last = time.Now()
	c.limit = limit
}

func (c *modelConnection) busy() bool { return c.limit == 0 || time.Since(c.last) < c.limit }

func TestI12WhichConnectionsAreInUse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		random := rand.New(rand.NewPCG(1, 2))
		changes := make(chan Use, 100)
		var all Connections
		all.Changed = func() { changes <- all.Use() }
		var open []*modelConnection
		reported, seen := NoConnection, map[Use]bool{}
		for step := range 5000 {
			switch i, op := random.IntN(3), random.IntN(8); {
			case i >= len(open):
				c := &modelConnection{Activity: all.Open()}
				if op > 1 {
					c.do(c.Established, unusedAfter)
				}
				open = append(open, c)
			case op == 0:
				open[i].do(open[i].Sent, 0)
			case op <= 2:
				open[i].do(open[i].Received, idleAfter)
			case op <= 4:
				open[i].Close()
				open = slices.Delete(open, i, i+1)
			default:
				time.Sleep(time.Duration(random.IntN(80)) * time.Second / 2)
			}
			synctest.Wait()
			for len(changes) > 0 {
				reported = <-changes
			}
			want := NoConnection
			if slices.ContainsFunc(open, (*modelConnection).busy) {
				want = Busy
			} else if len(open) > 0 {
				want = Idle
			}
			if reported != want {
				t.Fatalf("step %d: %c was reported, want %c", step, reported, want)
			}
			seen[want] = true
		}
		if len(seen) != 3 {
			t.Errorf("only these states occurred: %v", seen)
		}
	})
}

func TestI12IdleBreaksNeverHideAFailure(t *testing.T) {
	log, began := DaemonLog(t.TempDir()), time.Now()
	for range 2 * maxFailures {
		log.RecordIdle(time.Now())
	}
	if f := FindRecorded(began, time.Time{}, log.Dir); f.Cause != "" || FindIdle(began, time.Time{}, log.Dir) == "" {
		t.Errorf("idle breaks are found as the failure %v, or not at all", f)
	}
	log.Record("cause", "detail", began)
	if f := FindRecorded(began, time.Time{}, log.Dir); f.Cause != "cause" {
		t.Errorf("found %v", f)
	}
}

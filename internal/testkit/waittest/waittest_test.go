package waittest

import (
	"fmt"
	"runtime"
	"testing"
	"testing/synctest"
	"time"
)

// timed is a test with a chosen deadline. It records its failure.
type timed struct {
	testing.TB
	deadline time.Time
	failure  string
}

func (t *timed) Deadline() (time.Time, bool) { return t.deadline, !t.deadline.IsZero() }

func (t *timed) Fatalf(format string, args ...any) {
	t.failure = fmt.Sprintf(format, args...)
	runtime.Goexit()
}

func TestWaitsFollowTheDeadline(t *testing.T) {
	after := func(d time.Duration) func(testing.TB) {
		return func(t testing.TB) {
			began := time.Now()
			For(t, "the runner", func() error {
				if waited := time.Since(began); waited < d {
					return fmt.Errorf("down for %v", waited.Truncate(time.Minute))
				}
				return nil
			})
		}
	}
	for name, c := range map[string]struct {
		left, took time.Duration
		wait       func(testing.TB)
		failure    string
	}{
		"slow":        {40 * time.Minute, 9 * time.Minute, after(9 * time.Minute), ""},
		"last error":  {40 * time.Minute, 10 * time.Minute, after(time.Hour), "waited 10m0s for: the runner: down for 10m0s"},
		"no deadline": {0, 50 * time.Minute, after(50 * time.Minute), ""},
		"too late":    {-time.Minute, 0, after(0), ""},
		"condition": {4 * time.Minute, time.Minute, func(t testing.TB) { Until(t, "a file", func() bool { return false }) },
			"waited 1m0s for: a file: the condition does not hold"},
		"dead process": {time.Hour, 0, func(t testing.TB) { Until(t, "a file", func() bool { t.Fatalf("exit %d", 1); return false }) }, "exit 1"},
		"value":        {time.Hour, time.Minute, func(t testing.TB) { Receive(t, "a tick", time.After(time.Minute)) }, ""},
		"no value":     {8 * time.Minute, 2 * time.Minute, func(t testing.TB) { Receive(t, "the end", make(chan int)) }, "waited 2m0s for: the end"},
		"context":      {8 * time.Minute, 2 * time.Minute, func(t testing.TB) { <-Context(t).Done() }, ""},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				test := &timed{TB: t}
				if c.left != 0 {
					test.deadline = began.Add(c.left)
				}
				done := make(chan struct{})
				go func() {
					defer close(done)
					c.wait(test)
				}()
				<-done
				if since(began) != c.took || test.failure != c.failure {
					t.Errorf("got %q after %v, want %q after %v", test.failure, since(began), c.failure, c.took)
				}
			})
		})
	}
}

func TestContextWorksInACleanup(t *testing.T) {
	t.Cleanup(func() {
		if err := Context(t).Err(); err != nil {
			t.Error(err)
		}
	})
}

package task

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestPoolSkipsRunningAndFailedJobs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pool, result := &Pool{Size: 1, Retry: time.Minute}, make(chan error)
		try := func(id string, wantStarted, wantFull bool) {
			t.Helper()
			if started, full := pool.Go(id, func() error { return <-result }); started != wantStarted || full != wantFull {
				t.Fatalf("%s: started %t, full %t", id, started, full)
			}
		}
		finish := func(err error) { result <- err; pool.Wait() }
		try("a", true, false)
		try("a", false, false)
		try("b", false, true)
		finish(errors.New("failed"))
		try("a", false, false)
		time.Sleep(time.Minute) // fake time
		try("a", true, false)
		finish(nil)
		try("a", true, false)
		finish(nil)
	})
}

func TestPoolDoublesThePauseUpToMaxRetry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, began := &Pool{Retry: time.Second, MaxRetry: 4 * time.Second}, time.Now()
		var starts []int
		for range 13 {
			if started, _ := p.Go("a", func() error { return errors.New("no") }); started {
				starts = append(starts, int(time.Since(began).Seconds()))
			}
			p.Wait()
			time.Sleep(time.Second)
		}
		if want := []int{0, 1, 3, 7, 11}; !slices.Equal(starts, want) {
			t.Errorf("started at %v, want %v", starts, want)
		}
	})
}

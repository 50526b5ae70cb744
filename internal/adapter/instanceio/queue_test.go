package instanceio

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"skerry.internal/proto/problem"
)

func TestFreedCapacityGoesToTheOldestStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var q Queue
		free, started := make(chan bool, 10), make(chan int, 10)
		start := func(ctx context.Context, line string, n int) {
			go q.Do(ctx, line, func(error) {}, func() error {
				select {
				case <-free:
					started <- n
					return nil
				default:
					return problem.Limit("", "1 instance", "wait").Retry()
				}
			})
			synctest.Wait()
		}
		want := func(numbers ...int) {
			t.Helper()
			time.Sleep(200 * time.Millisecond)
			var got []int
			for len(started) > 0 {
				got = append(got, <-started)
			}
			if !slices.Equal(got, numbers) {
				t.Fatalf("started %v, want %v", got, numbers)
			}
		}
		impatient, leave := context.WithCancel(t.Context())
		start(impatient, "small", 0)
		for n := 1; n <= 3; n++ {
			start(t.Context(), "small", n)
		}
		time.Sleep(time.Hour + time.Second)
		leave()
		want()
		free <- true
		start(t.Context(), "small", 4)
		want(1)
		free <- true
		start(t.Context(), "other", 5)
		want(5)
		for range 3 {
			free <- true
		}
		want(2, 3, 4)
	})
}

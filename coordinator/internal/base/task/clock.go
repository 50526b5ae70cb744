package task

import (
	"context"
	"sync"
	"time"
)

// clockLook is how soon a jump of the clock is noticed by what waits for a time
// of day.
const clockLook = 5 * time.Second

// AtTime calls do once the clock shows at, and gives what stops that.
func AtTime(clock func() time.Time, at time.Time, do func()) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var mu sync.Mutex
	var timer *time.Timer
	var look func()
	look = func() {
		mu.Lock()
		defer mu.Unlock()
		if ctx.Err() != nil {
			return
		}
		left := at.Round(0).Sub(clock().Round(0)) // by the time of day
		if left <= 0 {
			cancel()
			go do()
			return
		}
		timer = time.AfterFunc(min(left, clockLook), look)
	}
	look()
	return func() {
		cancel()
		mu.Lock()
		defer mu.Unlock()
		if timer != nil {
			timer.Stop()
		}
	}
}

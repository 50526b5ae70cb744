package task

import (
	"sync"
	"time"
)

// Repeat calls round after each interval, without a goroutine in between. After stop
// has returned, round is not running and does not run again.
func Repeat(interval time.Duration, round func()) (stop func()) {
	var mu sync.Mutex
	var timer *time.Timer
	mu.Lock()
	defer mu.Unlock()
	timer = time.AfterFunc(interval, func() {
		mu.Lock()
		defer mu.Unlock()
		if timer != nil {
			round()
			timer.Reset(interval)
		}
	})
	return func() {
		mu.Lock()
		defer mu.Unlock()
		timer.Stop()
		timer = nil
	}
}

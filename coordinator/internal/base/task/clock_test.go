package task

import (
	"sync/atomic"
	"testing"
	"time"
)

func TestAtTimeCanBeStopped(t *testing.T) {
	var ahead atomic.Int64
	clock := func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
	done := make(chan struct{}, 2)
	stop := AtTime(clock, clock().Add(time.Hour), func() { done <- struct{}{} })
	stop()
	stop()
	AtTime(clock, clock().Add(-time.Second), func() { done <- struct{}{} })
	<-done
	select {
	case <-done:
		t.Error("called after it was stopped")
	default:
	}
}

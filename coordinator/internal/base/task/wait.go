// Package task has the waits, locks and pools that background work uses.
package task

import (
	"context"
	"time"

	"skerry.internal/internal/base/pause"
)

// Every calls round immediately and then at each interval, until ctx ends.
func Every(ctx context.Context, interval time.Duration, round func()) {
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for {
		round()
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// upkeepEvery is how often maintenance runs without a change.
const upkeepEvery = 10 * time.Second

// ChangeDelay lets a burst of changes finish before maintenance runs.
const ChangeDelay = 100 * time.Millisecond

// WaitChange waits for changes to come together, or a while; false: ctx ended.
func WaitChange(ctx context.Context, changed <-chan struct{}) bool {
	return WaitChangeOr(ctx, changed, nil)
}

// WaitChangeOr is WaitChange that returns immediately when it receives from urgent.
func WaitChangeOr(ctx context.Context, changed, urgent <-chan struct{}) bool {
	for wait := upkeepEvery; ; wait, changed = ChangeDelay, nil {
		select {
		case <-ctx.Done():
			return false
		case <-time.After(wait):
			return true
		case <-urgent:
			return true
		case <-changed:
		}
	}
}

// Debounce is how long a waiting reader lets changes gather.
const Debounce = 20 * time.Millisecond

// AwaitChange waits for a change and then for a moment more, since changes come
// in bursts; false: ctx ended.
func AwaitChange(ctx context.Context, changed <-chan struct{}, moment time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-changed:
	}
	return pause.For(ctx, moment)
}

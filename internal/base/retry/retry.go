// Package retry spaces out repeated attempts. Package apiretry decides which API errors to retry.
package retry

import (
	"context"
	"time"

	"github.com/cenkalti/backoff/v7"
)

// Forever is a patience that only the context ends.
const Forever time.Duration = 1<<63 - 1

// Backoff is a delay that starts at First and doubles up to Max.
type Backoff struct{ First, Max time.Duration }

func (b Backoff) sequence() *backoff.ExponentialBackOff {
	return &backoff.ExponentialBackOff{InitialInterval: min(b.First, b.Max), MaxInterval: b.Max, Multiplier: 2}
}

// Delay returns how long to wait after a number of consecutive failures. It is 0 after none.
func (b Backoff) Delay(failures int) time.Duration {
	const durationBits = 64 // more doublings change nothing
	var delay time.Duration
	delays := b.sequence()
	for range min(failures, durationBits) {
		delay = delays.NextBackOff()
	}
	return delay
}

// Do calls attempt at least once, and again while its error is temporary. It stops when ctx
// ends, or when the next attempt would start more than patience after the first.
// It returns the last attempt's error.
func (b Backoff) Do(ctx context.Context, patience time.Duration, temporary func(error) bool, attempt func() error) error {
	var last error
	operation := func() (struct{}, error) {
		last = attempt()
		if last != nil && !temporary(last) {
			return struct{}{}, backoff.Permanent(last)
		}
		return struct{}{}, last
	}
	limit := max(patience, time.Nanosecond) // the library treats 0 as no limit
	_, _ = backoff.Retry(ctx, operation, backoff.WithBackOff(b.sequence()), backoff.WithMaxElapsedTime(limit))
	return last
}

// Always treats every error as temporary.
func Always(error) bool { return true }

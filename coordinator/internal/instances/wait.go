package instances

import (
	"context"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/base/pause"
	"skerry.internal/proto/problem"
)

// A waiting start asks again after minPoll, plus pollPerStart for each that waits, so that many do not flood the runners.
const minPoll, pollPerStart, maxPoll = 50 * time.Millisecond, 10 * time.Millisecond, 2 * time.Second

// isFull reports whether a start was refused for capacity that other instances will free.
func isFull(err error) bool {
	p := problem.Of(err)
	return p.GetReason() == problem.LimitExceeded && p.GetRetryable()
}

func mustWait(err error) bool {
	return isFull(err) || problem.Of(err).GetReason() == problem.WaitingForPilot
}

// waiters are the starts that wait for capacity. The zero value is ready.
type waiters struct{ count atomic.Int64 }

// repeat calls attempt while that must wait, for the last time at until.
func (w *waiters) repeat(ctx context.Context, until time.Time, attempt func() error) error {
	err := attempt()
	w.count.Add(1)
	defer w.count.Add(-1)
	for mustWait(err) && time.Now().Before(until) {
		delay := min(minPoll+time.Duration(w.count.Load())*pollPerStart, maxPoll)
		if !pause.For(ctx, min(delay/2+rand.N(delay), time.Until(until))) {
			break
		}
		err = attempt()
	}
	return err
}

// noteRefusals records which runners are full. Their reports cannot say so, because it depends on the instance.
func (s *Scheduler) noteRefusals(try func(runner string) error) func(runner string) error {
	return func(runner string) error {
		err := try(runner)
		if census := s.Links.Census(runner); census != nil && isFull(err) && connect.IsWireError(err) {
			census.NoteRefusal()
		}
		return err
	}
}

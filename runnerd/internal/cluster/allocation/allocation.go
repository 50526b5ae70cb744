// Package allocation tracks the time that a pilot has left.
package allocation

import (
	"context"
	"errors"
	"sync"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// ErrEnded is returned by Run if the time ran out before the pilot was dismissed.
var ErrEnded = errors.New("the allocation ended before the handover was complete")

// Clock is one pilot's allocation. A runner that is not a pilot has one without an end.
type Clock struct {
	handover  time.Duration
	dismissed chan struct{}
	dismiss   sync.Once

	mu      sync.Mutex
	expires time.Time
	leaving *skerryv1.PoolProblem
	// shutdown is when work was ordered to stop, or zero.
	shutdown time.Time
	changed  chan struct{}
}

// New returns a Clock that reserves the time handover before expires, which may be zero.
func New(expires time.Time, handover time.Duration) *Clock {
	return &Clock{expires: expires, handover: handover, dismissed: make(chan struct{}), changed: make(chan struct{})}
}

// Set changes the end unless it is zero, and starts to leave if there is a reason.
func (c *Clock) Set(expires time.Time, reason, message string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	leave := reason != "" && c.leaving == nil
	if leave {
		c.leaving = &skerryv1.PoolProblem{Reason: reason, Message: message}
	}
	if reason == skerryv1.PilotShutdown && c.shutdown.IsZero() {
		c.shutdown, leave = time.Now(), true
	}
	moved := !expires.IsZero() && !expires.Equal(c.expires)
	if moved {
		c.expires = expires
	}
	if leave || moved {
		close(c.changed)
		c.changed = make(chan struct{})
	}
}

// Status returns the allocation, and a channel that its next change closes.
func (c *Clock) Status() (*skerryv1.Allocation, <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	out := &skerryv1.Allocation{Leaving: c.leaving}
	if !c.expires.IsZero() {
		out.Expires, out.Cutoff = timestamppb.New(c.expires), timestamppb.New(c.expires.Add(-c.handover))
		if !c.shutdown.IsZero() && c.shutdown.Before(out.Cutoff.AsTime()) {
			out.Cutoff = timestamppb.New(c.shutdown)
		}
	}
	return out, c.changed
}

// Cutoff returns when work must stop, or nil.
func (c *Clock) Cutoff() *timestamppb.Timestamp {
	now, _ := c.Status()
	return now.Cutoff
}

// Admit refuses a command that the pilot cannot complete. timeout is 0 unless it is explicit.
func (c *Clock) Admit(timeout time.Duration) error {
	now, _ := c.Status()
	if now.Leaving == nil && (now.Cutoff == nil || timeout < time.Until(now.Cutoff.AsTime())) {
		return nil
	}
	return Refusal()
}

// Refusal is the error for work that does not fit into the allocation.
func Refusal() error {
	return problem.New(connect.CodeUnavailable, problem.AllocationEnded, "repeat the call", "the pilot's allocation ends too soon").Retry()
}

// Dismiss makes Run return nil.
func (c *Clock) Dismiss() { c.dismiss.Do(func() { close(c.dismissed) }) }

// Run calls cut when executions must stop. It returns after Dismiss, or when ctx or
// the allocation ends. Before it acts on a time, it calls confirm, which may call Set.
func (c *Clock) Run(ctx context.Context, confirm func(context.Context), cut func(why *skerryv1.PoolProblem)) error {
	for confirmed := false; ; {
		now, changed := c.Status()
		var next <-chan time.Time
		switch {
		case now.Expires == nil:
		case time.Until(now.Cutoff.AsTime()) > 0:
			next, confirmed = time.After(time.Until(now.Cutoff.AsTime())), false
		case !confirmed && !c.isShutDown(): // the coordinator would fence the work meanwhile
			confirm(ctx)
			confirmed = true
			continue
		case now.Leaving == nil:
			c.Set(time.Time{}, skerryv1.PilotTimeLimit, "the allocation reached its time limit")
		case time.Since(now.Expires.AsTime()) >= overtime:
			return ErrEnded
		default:
			cut(now.Leaving)
			next = time.After(time.Until(now.Expires.AsTime().Add(overtime)))
		}
		select {
		case <-next:
			confirmed = false
		case <-changed:
		case <-c.dismissed:
			return nil
		case <-ctx.Done():
			return nil
		}
	}
}

func (c *Clock) isShutDown() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.shutdown.IsZero()
}

// overtime lets a handover continue past the end, for as long as the scheduler allows.
const overtime = time.Minute

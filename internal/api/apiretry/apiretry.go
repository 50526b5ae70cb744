// Package apiretry decides which failed API calls to repeat, and repeats them.
package apiretry

import (
	"context"
	"errors"
	"slices"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/base/retry"
	"skerry.internal/proto/problem"
)

// Temporary reports whether a daemon was unreachable or asked for a retry.
// The call may still have taken effect.
func Temporary(err error) bool {
	if p := problem.Of(err); p != nil {
		return p.Retryable || p.Reason == problem.RunnerUnreachable
	}
	return errors.As(err, new(*connect.Error)) && connect.CodeOf(err) != connect.CodeDeadlineExceeded
}

// Repeatable reports whether to repeat an idempotent call. Do not use it for other
// calls: it includes failures whose outcome is unknown.
func Repeatable(err error) bool {
	if connect.CodeOf(err) == connect.CodeUnimplemented {
		return false
	}
	return Temporary(err) || problem.Of(err).GetReason() == problem.OutcomeUnknown
}

// Policy says how long a caller waits for an idempotent call to succeed.
type Policy struct {
	// Patience is counted from the start of the first attempt.
	Patience time.Duration
	// Report lists the reasons that are returned immediately, because the caller's own
	// client handles them, for example as HTTP status 429.
	Report []string
}

// Waits reports whether Do repeats a call that failed with err.
func (p Policy) Waits(err error) bool {
	return Repeatable(err) && !slices.Contains(p.Report, problem.Of(err).GetReason())
}

// Do makes an idempotent call until it succeeds, and returns the last attempt's error.
func (p Policy) Do(ctx context.Context, call func() error) error {
	// The maximum is low because a client is usually waiting for the response.
	delays := retry.Backoff{First: 100 * time.Millisecond, Max: 500 * time.Millisecond}
	return delays.Do(ctx, p.Patience, p.Waits, call)
}

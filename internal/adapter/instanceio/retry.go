package instanceio

import (
	"context"
	"time"

	"skerry.internal/internal/api/apiretry"
	"skerry.internal/proto/problem"
)

// repeatFor covers an election or the restart of a daemon, within the SDKs' request timeout.
const repeatFor = 45 * time.Second

// Retry repeats an idempotent call while a daemon is away. first is true for the first attempt.
func Retry[R any](ctx context.Context, call func(first bool) (R, error)) (R, error) {
	policy := apiretry.Policy{Patience: repeatFor, Report: []string{problem.QuotaExceeded, problem.LimitExceeded, problem.WorkspaceBusy}}
	var res R
	first := true
	err := policy.Do(ctx, func() (err error) {
		res, err = call(first)
		first = false
		return err
	})
	return res, err
}

package instanceio

import (
	"context"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/client"
	"skerry.internal/internal/base/pause"
	"skerry.internal/proto/problem"
)

// repeatFor covers an election or the restart of a daemon, within the SDKs' request timeout.
const repeatFor = 45 * time.Second

// Retry repeats an idempotent call while a daemon is away. first is true for the first attempt.
func Retry[R any](ctx context.Context, call func(first bool) (R, error)) (R, error) {
	for began, first := time.Now(), true; ; first = false {
		res, err := call(first)
		reason := problem.Of(err).GetReason()
		away := (client.Temporary(err) || reason == problem.OutcomeUnknown) && reason != problem.QuotaExceeded && reason != problem.LimitExceeded && reason != problem.WorkspaceBusy
		if err == nil || !away || connect.CodeOf(err) == connect.CodeUnimplemented || time.Since(began) > repeatFor || !pause.For(ctx, 200*time.Millisecond) {
			return res, err
		}
	}
}

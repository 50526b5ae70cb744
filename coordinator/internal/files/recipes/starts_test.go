package recipes

import (
	"context"
	"testing"
	"testing/synctest"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/proto/problem"
)

func TestARerunOutlastsTheRestartOfItsRunner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		responses := []error{
			problem.New(connect.CodeUnavailable, problem.ShuttingDown, "try again", "the runner is shutting down").Retry(),
			rpcerr.Unreachable("one"),
			nil,
		}
		failure := (&Reruns{}).repeat(t.Context(), "rerun", func(context.Context) error {
			next := responses[0]
			responses = responses[1:]
			return next
		})
		if failure != nil || len(responses) > 0 {
			t.Errorf("it ended with %v, before %d responses", failure, len(responses))
		}
	})
}

package cli

import (
	"context"
	"time"

	"connectrpc.com/connect"
)

// longWait makes one read of a wait for work that has started. It repeats the read
// after a failure that may pass, such as a proxy's timeout or a restart, but not
// after a deadline that is set.
func longWait[Req, Res any](ctx context.Context, deadline time.Time, method unary[Req, Res], req *Req) (*connect.Response[Res], error) {
	for retry := (patience{answered: true}); ; {
		res, err := method(ctx, connect.NewRequest(req))
		if !deadline.IsZero() && time.Now().After(deadline) || !retry.again(ctx, err) {
			return res, err
		}
	}
}

package protocol

import (
	"context"
	"log/slog"
	"sync"

	"connectrpc.com/connect"

	"skerry.internal/client"
	"skerry.internal/internal/adapter/instanceio"
)

// Cluster is what all routes use.
type Cluster struct {
	API *client.Client
	// Runner is a runner or pool, and Network is a policy. Both may be empty.
	Runner, Network string
	// Labels mark the listener's instances.
	Labels map[string]string
	Events *Events
	Log    *slog.Logger

	warned sync.Map
}

// Warn logs each text once, because SDKs and harnesses do not show the warnings in responses.
func (c *Cluster) Warn(texts ...string) {
	for _, text := range texts {
		if _, known := c.warned.LoadOrStore(text, true); !known {
			c.Log.Warn(text)
		}
	}
}

// Call repeats an idempotent call while a daemon is away. The response is nil after an error.
func Call[Req, Res any](ctx context.Context, method func(context.Context, *connect.Request[Req]) (*connect.Response[Res], error), req *Req) (*Res, error) {
	res, err := instanceio.Retry(ctx, func(bool) (*connect.Response[Res], error) { return method(ctx, connect.NewRequest(req)) })
	if err != nil {
		return nil, err
	}
	return res.Msg, nil
}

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
	// Run names the wrapped command, if there is one.
	Run    string
	Faults *instanceio.Reporter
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
	return instanceio.Call(ctx, method, req)
}

// InstanceLabels returns the labels that each new instance gets.
func (c *Cluster) InstanceLabels() map[string]string {
	return instanceio.FitLabels(c.Labels, instanceio.RunLabels(c.Run))
}

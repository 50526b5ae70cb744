package protocol

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net/http"
	"strings"
	"sync"

	"connectrpc.com/connect"

	"skerry.internal/client"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/adapter/reverse"
	"skerry.internal/internal/api/ending"
)

// Cluster is what all routes use.
type Cluster struct {
	API *client.Client
	// Runner is a runner or pool, and Network is a policy. Both may be empty.
	Runner, Network string
	// LeaseNPU is how many devices a container may lease from inside.
	LeaseNPU uint32
	// Host serves the host ports. It may be nil.
	Host *reverse.Client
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

// LabelsFor returns those of work that is no container, such as a build.
func (c *Cluster) LabelsFor(name string) map[string]string {
	return instanceio.FitLabels(c.InstanceLabels(), map[string]string{ending.LabelName: name})
}

// ReportFailure adds such work to the history, if err is the cluster's fault. Its task gets no container to mark.
func (c *Cluster) ReportFailure(ctx context.Context, name string, err error) {
	if fault := instanceio.FaultOfStart(err); fault != nil && !errors.Is(err, context.Canceled) {
		c.Faults.ReportStart(ctx, "docker:"+NewID(), c.LabelsFor(name), fault)
	}
}

// ReportOutages makes routes report the requests that end during an outage.
func (c *Cluster) ReportOutages(routes Routes) Routes {
	for pattern, handle := range routes {
		routes[pattern] = func(w http.ResponseWriter, r *http.Request) error {
			patience := &instanceio.Patience{Limit: instanceio.PatienceOf(r.Context()).Limit}
			err := handle(w, r.WithContext(patience.Apply(r.Context())))
			image := cmp.Or(strings.TrimSuffix(r.PathValue("name"), "/json"), r.URL.Query().Get("fromImage"), r.URL.Query().Get("t"), "request")
			c.ReportFailure(r.Context(), "image "+image, patience.Outage())
			return err
		}
	}
	return routes
}

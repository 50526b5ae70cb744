package instanceio

import (
	"context"
	"fmt"
	"strings"

	"google.golang.org/protobuf/proto"

	"skerry.internal/internal/base/pause"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// Optional maps the JSON names of a spec's fields to what the user calls them. An instance
// starts without such a field if its runner is too old for it.
type Optional map[string]string

// Create is the package's Create, and also waits for capacity. It passes each field that it leaves out to warn.
func (o Optional) Create(ctx context.Context, api skerryv1connect.InstanceServiceClient, req *skerryv1.StartInstanceRequest, waiting, warn func(string)) (*skerryv1.Instance, error) {
	return o.Try(req, warn, func(req *skerryv1.StartInstanceRequest) (*skerryv1.Instance, error) {
		for {
			in, err := Create(ctx, api, req, waiting)
			if !LacksCapacity(err) {
				return in, err
			}
			if waiting("waiting for capacity: " + problem.Of(err).GetLimit()); !pause.For(ctx, minPoll) {
				return nil, err
			}
		}
	})
}

// Try is Create with another call.
func (o Optional) Try(req *skerryv1.StartInstanceRequest, warn func(string), start func(*skerryv1.StartInstanceRequest) (*skerryv1.Instance, error)) (*skerryv1.Instance, error) {
	req = proto.CloneOf(req)
	spec := req.Spec.ProtoReflect()
	for {
		in, err := start(req)
		p := problem.Of(err)
		name := strings.TrimPrefix(p.GetField(), "spec.")
		field := spec.Descriptor().Fields().ByJSONName(name)
		if p.GetReason() != problem.Unsupported || o[name] == "" || !spec.Has(field) {
			return in, err
		}
		spec.Clear(field)
		warn(fmt.Sprintf("the runner is too old to apply %s; ask an admin to upgrade it", o[name]))
	}
}

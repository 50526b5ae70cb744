package instanceio

import (
	"context"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/internal/api/options"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// levelFive refuses what a runner of that API level lacks.
type levelFive struct {
	skerryv1connect.InstanceServiceClient
}

func (levelFive) StartInstance(_ context.Context, req *connect.Request[skerryv1.StartInstanceRequest]) (*connect.Response[skerryv1.StartInstanceResponse], error) {
	if field := options.Unsupported(req.Msg.Spec, 5); field != nil {
		e := problem.New(connect.CodeFailedPrecondition, problem.Unsupported, "upgrade it", "too old")
		e.Field = "spec." + field.JSONName()
		return nil, e
	}
	return connect.NewResponse(&skerryv1.StartInstanceResponse{Instance: &skerryv1.Instance{Spec: req.Msg.Spec}}), nil
}

func TestOnlyOptionalFieldsAreLeftOut(t *testing.T) {
	req := &skerryv1.StartInstanceRequest{Spec: &skerryv1.InstanceSpec{Hostname: "h", DockerDefaults: true, CpuShares: 2}}
	var said string
	warn := func(text string) { said += text }
	in, err := Optional{"dockerDefaults": "variables", "cpuShares": "shares"}.Create(t.Context(), levelFive{}, req, nil, warn)
	if in.GetSpec().GetHostname() != "h" || !strings.Contains(said, "variables") || !strings.Contains(said, "shares") {
		t.Errorf("got %v, %v and %q", in, err, said)
	}
	_, err = Optional{"dockerDefaults": "variables"}.Create(t.Context(), levelFive{}, req, nil, warn)
	if problem.Of(err).GetField() != "spec.cpuShares" {
		t.Errorf("got %v", err)
	}
}

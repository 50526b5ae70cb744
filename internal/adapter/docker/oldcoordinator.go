package docker

import (
	"context"
	"fmt"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/client"
	"skerry.internal/internal/adapter/docker/internal/protocol"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/api/options"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// levelWithoutHistory is the highest API level of a coordinator that keeps no history of instances.
const levelWithoutHistory = 5

// guardOldCoordinator makes api refuse the starts of which its coordinator would silently ignore a part.
func guardOldCoordinator(ctx context.Context, api *client.Client) error {
	oldest := ids.New(ids.Instance, 0, time.Unix(0, 0)).String() // for a first page, the coordinator would ask its runners
	_, err := protocol.Call(ctx, api.History.ListInstanceHistory, &skerryv1.ListInstanceHistoryRequest{Limit: 1, PageToken: oldest})
	if connect.CodeOf(err) == connect.CodeUnimplemented {
		api.Instances = oldCoordinator{api.Instances}
	} else if instanceio.IsOutage(err) { // any other error shows that it knows the call
		return err
	}
	return nil
}

// oldCoordinator refuses a field as a current coordinator does for an older runner, so the same fallbacks apply.
type oldCoordinator struct {
	skerryv1connect.InstanceServiceClient
}

func (c oldCoordinator) StartInstance(ctx context.Context, req *connect.Request[skerryv1.StartInstanceRequest]) (*connect.Response[skerryv1.StartInstanceResponse], error) {
	field := newerField(req.Msg)
	if field == "" {
		return c.InstanceServiceClient.StartInstance(ctx, req)
	}
	e := problem.New(connect.CodeFailedPrecondition, problem.Unsupported, "ask an admin to upgrade the cluster, and then restart skerry docker", "the coordinator is too old for this option")
	e.Field = field
	return nil, problem.Connect(e)
}

func newerField(req *skerryv1.StartInstanceRequest) string {
	if f := options.Unsupported(req.Spec, levelWithoutHistory); f != nil {
		return "spec." + f.JSONName()
	}
	for i, m := range req.Spec.GetMounts() {
		if f := options.Unsupported(m, levelWithoutHistory); f != nil {
			return fmt.Sprintf("spec.mounts[%d].%s", i, f.JSONName())
		}
	}
	if f := options.Unsupported(req, levelWithoutHistory); f != nil {
		return f.JSONName()
	}
	return ""
}

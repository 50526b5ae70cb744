package docker

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/client"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/api/options"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// The API levels of the coordinators that do not send options.LevelHeader.
const levelWithoutHistory, levelWithHistory = 5, 6

// guardOldCoordinator makes api refuse the starts of which its coordinator would silently ignore a part.
func guardOldCoordinator(ctx context.Context, api *client.Client) error {
	level, err := coordinatorLevel(ctx, api)
	if err == nil && level < options.Level() {
		api.Instances = oldCoordinator{api.Instances, level}
	}
	return err
}

func coordinatorLevel(ctx context.Context, api *client.Client) (uint32, error) {
	oldest := ids.New(ids.Instance, 0, time.Unix(0, 0)).String() // for a first page, the coordinator would ask its runners
	res, err := instanceio.Retry(ctx, func(bool) (*connect.Response[skerryv1.ListInstanceHistoryResponse], error) {
		return api.History.ListInstanceHistory(ctx, connect.NewRequest(&skerryv1.ListInstanceHistoryRequest{Limit: 1, PageToken: oldest}))
	})
	var header http.Header
	switch refusal, refused := errors.AsType[*connect.Error](err); {
	case err == nil:
		header = res.Header()
	case !refused || instanceio.IsOutage(err):
		return 0, err
	case refusal.Code() == connect.CodeUnimplemented:
		return levelWithoutHistory, nil
	default: // any other error shows that it knows the call
		header = refusal.Meta()
	}
	level, _ := strconv.ParseUint(header.Get(options.LevelHeader), 10, 32)
	return max(uint32(level), levelWithHistory), nil
}

// oldCoordinator refuses a field as a current coordinator does for an older runner, so the same fallbacks apply.
type oldCoordinator struct {
	skerryv1connect.InstanceServiceClient
	level uint32
}

func (c oldCoordinator) StartInstance(ctx context.Context, req *connect.Request[skerryv1.StartInstanceRequest]) (*connect.Response[skerryv1.StartInstanceResponse], error) {
	field := newerField(req.Msg, c.level)
	if field == "" {
		return c.InstanceServiceClient.StartInstance(ctx, req)
	}
	e := problem.New(connect.CodeFailedPrecondition, problem.Unsupported, "ask an admin to upgrade the cluster, and then restart skerry docker", "the coordinator is too old for this option")
	e.Field = field
	return nil, problem.Connect(e)
}

func newerField(req *skerryv1.StartInstanceRequest, level uint32) string {
	spec := req.Spec.ProtoReflect()
	for _, o := range options.Of(spec.Descriptor()) {
		if o.GetSince() > level && spec.Has(o.Field) { // an explicit false counts too, as it does for a coordinator
			return "spec." + o.Field.JSONName()
		}
	}
	for i, m := range req.Spec.GetMounts() {
		if f := options.Unsupported(m, level); f != nil {
			return fmt.Sprintf("spec.mounts[%d].%s", i, f.JSONName())
		}
	}
	if f := options.Unsupported(req, level); f != nil {
		return f.JSONName()
	}
	return ""
}

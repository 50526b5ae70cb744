package instanceio

import (
	"context"
	"strings"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// Matching returns the IDs on all pages of a list. With an error, it returns those that it found.
func Matching(ctx context.Context, api skerryv1connect.InstanceServiceClient, filter *skerryv1.ListInstancesRequest) (ids []string, partial error) {
	req := proto.CloneOf(filter)
	req.Limit = 1000
	for {
		res, err := api.ListInstances(ctx, connect.NewRequest(req))
		if err != nil {
			return ids, err
		}
		for _, in := range res.Msg.Instances {
			ids = append(ids, in.Id)
		}
		if runners := res.Msg.UnreachableRunners; len(runners) > 0 {
			partial = problem.New(connect.CodeUnavailable, problem.RunnerUnreachable, "repeat the command when they are up",
				"partial list; unreachable runners: %s", strings.Join(runners, ", "))
		}
		req.PageToken = res.Msg.NextPageToken
		if req.PageToken == "" {
			return ids, partial
		}
	}
}

package instances

import (
	"context"
	"strings"

	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/instance/turns"
	"skerry.internal/internal/api/origin"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// perCallKey begins the key that the Go client makes for each call without one.
const perCallKey = "cli-"

// completeRequest adds what the Docker listener of c85bef22 and earlier leaves unsaid.
func completeRequest(ctx context.Context, req *skerryv1.StartInstanceRequest) {
	req.RenewsTimeout = req.GetRenewsTimeout() || origin.Of(ctx).Via == origin.Docker
}

// named identifies a start in the queue. Released listeners repeat their calls instead of using AwaitTurns.
func named(ctx context.Context, name string) turns.Start {
	via := origin.Of(ctx).Via
	return turns.Start{Name: name, Attended: via == origin.Docker || via == origin.E2B}
}

// startOf also lets the released CLI keep its place, which repeats a start without a lasting key.
func startOf(ctx context.Context, req *skerryv1.StartInstanceRequest) turns.Start {
	if key := req.GetIdempotencyKey(); key != "" && (!req.GetFirstUse() || !strings.HasPrefix(key, perCallKey)) {
		return named(ctx, "key "+key)
	}
	s, rest := named(ctx, ""), &skerryv1.StartInstanceRequest{Spec: req.GetSpec(), Runner: req.GetRunner(), RunnerSelector: req.GetRunnerSelector(), Npu: req.GetNpu()}
	s.Alike, _ = proto.MarshalOptions{Deterministic: true}.Marshal(rest) // the runner reports invalid text
	return s
}

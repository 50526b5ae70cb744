package instances

import (
	"context"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/auth"
	"skerry.internal/coordinator/internal/routing"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// Placement implements skerry.v1.InstancePlacementService.
type Placement struct {
	skerryv1connect.UnimplementedInstancePlacementServiceHandler
	Scheduler *Scheduler
}

// AwaitPilot implements InstancePlacementServiceHandler.
func (p Placement) AwaitPilot(ctx context.Context, req *connect.Request[skerryv1.AwaitPilotRequest]) (*connect.Response[skerryv1.AwaitPilotResponse], error) {
	until, err := waitUntil(req.Msg.WaitMs)
	if err != nil {
		return nil, err
	}
	q, err := p.Scheduler.newSearch(ctx, &skerryv1.StartInstanceRequest{Runner: req.Msg.GetRunner(), Spec: &skerryv1.InstanceSpec{}}, until)
	if err != nil {
		return nil, err
	}
	return connect.NewResponse(&skerryv1.AwaitPilotResponse{}), p.summon(ctx, q)
}

// summon leaves it to a start to explain why no permanent runner takes it.
func (p Placement) summon(ctx context.Context, q *search) error {
	if q.named != "" {
		return routing.CheckRunner(p.Scheduler.Store.Read(), auth.Caller(ctx), q.named, "runner")
	}
	err := p.Scheduler.run(ctx, q, func(string) error { return nil })
	if q.poolOnly || problem.Of(err).GetReason() == problem.WaitingForPilot {
		return err
	}
	return nil
}

package instances

import (
	"context"
	"time"

	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/internal/api/instancerecord"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// startAndAwaitHealth waits only after Start has released its locks and reservations.
func (s *Service) startAndAwaitHealth(ctx context.Context, req *skerryv1.StartInstanceRequest) (*skerryv1.Instance, error) {
	until, err := waitUntil(req.WaitMs)
	if err != nil {
		return nil, err
	}
	instance, err := s.Starter.Start(ctx, req)
	if req.GetWaitHealthy() && (instance.GetState() == skerryv1.InstanceStarting || instancerecord.AwaitsHealth(instance)) {
		instance = s.awaitHealth(ctx, instance, until)
	}
	return instance, err
}

// awaitHealth never fails, because the caller needs the id.
func (s *Service) awaitHealth(ctx context.Context, instance *skerryv1.Instance, until time.Time) *skerryv1.Instance {
	to, err := s.Router.Reach(instance.GetAgent(), instance.GetRunner(), "runner")
	req := &skerryv1.GetInstanceRequest{InstanceId: instance.GetId(), WaitMs: millisecondsUntil(until), WaitHealthy: true}
	if err != nil || req.GetWaitMs() == 0 {
		return instance
	}
	res, err := routing.Forward(ctx, to, req, to.Link.Instances.GetInstance, routing.Reads)
	if err != nil {
		return instance
	}
	return res.Msg.GetInstance()
}

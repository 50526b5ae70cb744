package instances

import (
	"cmp"
	"context"
	"errors"
	"syscall"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/supervised"
	"skerry.internal/sandbox/supervisor"
)

// Stop returns when no process of the instance is left, unless the validated request is only for a signal.
func (x *Instance) Stop(ctx context.Context, req *skerryv1.StopInstanceRequest) error {
	if req.OnlySignal {
		return mainProcess{x}.signal(ctx, req)
	}
	if err := (mainProcess{x}).stopWith(ctx, req); err != nil && !errors.Is(err, supervisor.ErrNotRunning) {
		return err
	}
	return x.awaitEnd(ctx, x.requestStop(supervised.Stop{Cause: causeRequested, Reason: cmp.Or(req.Reason, "it was stopped on request")}))
}

// target returns the process, and its settings with those of the request.
func (p mainProcess) target(req *skerryv1.StopInstanceRequest) (h supervisor.MainProcess, stop supervisor.MainStop, err error) {
	e := p.execution()
	if e == nil || !e.Started() {
		return h, stop, supervisor.ErrNotRunning
	}
	return supervisor.MainProcess{Handle: e.Process.Handle()}, override(*e.Launch.Instance.Main, req.Signal, req.TimeoutS), nil
}

func (p mainProcess) stopWith(ctx context.Context, req *skerryv1.StopInstanceRequest) error {
	h, stop, err := p.target(req)
	if err != nil {
		return err
	}
	stop.Planned = req.Reason == "" // a drain or a cancellation gives one
	return h.StopWith(ctx, stop)
}

// signal also reaches a process that is being stopped. Only SIGKILL acts on a paused one.
func (p mainProcess) signal(ctx context.Context, req *skerryv1.StopInstanceRequest) error {
	status, err := p.x.Await(ctx, startWait)
	if err != nil {
		return err
	}
	h, stop, err := p.target(req)
	if err != nil || status.State == skerryv1.InstancePaused && stop.Signal != syscall.SIGKILL {
		return p.x.explain(supervisor.ErrNotRunning)
	}
	return p.x.explain(h.Signal(ctx, stop.Signal))
}

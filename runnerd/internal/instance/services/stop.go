package services

import (
	"cmp"
	"context"
	"errors"
	"syscall"

	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/linux/exitcause"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/runnerd/internal/instance/instances"
	"skerry.internal/runnerd/internal/instance/instancestate"
	"skerry.internal/sandbox/supervisor"
)

// Stop returns when no process of the instance is left, unless the validated request is only for a signal.
func Stop(ctx context.Context, all *live.Set, x *instances.Instance, req *skerryv1.StopInstanceRequest, cause string) error {
	if req.OnlySignal {
		return x.Explain(signal(ctx, all, x, req))
	}
	if h, stop, found := target(all, x.Record().Status, req); found {
		stop.Planned = req.Reason == "" && cause == ending.Requested // a drain or a cancellation gives one
		if err := h.StopWith(ctx, stop); err != nil && !errors.Is(err, supervisor.ErrNotRunning) {
			return err
		}
	}
	return x.Stop(ctx, instancestate.Stop{Cause: exitcause.Cause(cause), Reason: cmp.Or(req.Reason, "it was stopped on request")})
}

// target returns the main process, and its settings with those of the request.
func target(all *live.Set, status *skerryv1.Instance, req *skerryv1.StopInstanceRequest) (h supervisor.MainProcess, stop supervisor.MainStop, found bool) {
	e := all.Find(status.MainExecution)
	if e == nil || !e.Started() {
		return h, stop, false
	}
	return supervisor.MainProcess{Handle: e.Process.Handle()}, instancestate.OverrideStop(*e.Launch.Instance.Main, req.Signal, req.TimeoutS), true
}

// signal also reaches a process that is being stopped. Only SIGKILL acts on a paused one.
func signal(ctx context.Context, all *live.Set, x *instances.Instance, req *skerryv1.StopInstanceRequest) error {
	status, err := x.Await(ctx, instances.StartWait)
	if err != nil {
		return err
	}
	h, stop, found := target(all, status, req)
	if !found || status.State == skerryv1.InstancePaused && stop.Signal != syscall.SIGKILL {
		return supervisor.ErrNotRunning
	}
	return h.Signal(ctx, stop.Signal)
}

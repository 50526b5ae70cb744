package instances

import (
	"context"

	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
	"skerry.internal/runnerd/internal/instance/instancecmd"
	"skerry.internal/runnerd/internal/instance/instancestate"
)

// SetLimits changes the sandbox before the record, because the kernel can refuse a limit. The caller has checked e.
func SetLimits(ctx context.Context, x *Instance, e instancestate.SetLimits) error {
	unlock, err := x.lock(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	r, run := x.current()
	if err := r.CheckSetLimits(e.To); err != nil {
		return err
	}
	if id := instancecmd.DeviceCommand(x.m.cfg.Executions, x.id); id != "" {
		return problem.New(connect.CodeFailedPrecondition, problem.WorkspaceBusy, "wait for its end, or stop the instance",
			"execution %s holds devices in the instance, and would keep its limits", id)
	}
	if r.Live() && r.Run.End == nil {
		if err := x.m.cfg.Launcher.SetLimits(run.Handle(), e.To, e.Memory); err != nil {
			return err
		}
	}
	return x.Apply(context.WithoutCancel(ctx), e)
}

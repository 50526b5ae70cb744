package instances

import (
	"context"
	"errors"

	"connectrpc.com/connect"

	"skerry.internal/internal/linux/layer"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/exec/meter"
	"skerry.internal/runnerd/internal/instance/instancestate"
)

// ReadRoot calls read with the record of an instance whose root can be read. It holds no lock meanwhile,
// because its client sets the pace. It fails afterwards if a deletion may have hidden files from read.
func ReadRoot(ctx context.Context, x *Instance, read func(*instancestate.Record) error) error {
	err := openRoot(ctx, x)
	if errors.Is(err, instancestate.ErrFilesLost) {
		return problem.New(connect.CodeDataLoss, problem.InstanceNotRunning, "start another instance", "instance %s: %v", x.id, err)
	}
	if err != nil {
		return err
	}
	err = read(x.Record())
	if x.Record().Deleting {
		return problem.Missing("instanceId", "the instance was deleted or moved while its files were read")
	}
	if failure, ok := errors.AsType[*layer.Error](err); ok {
		return problem.New(connect.CodeAborted, problem.WorkspaceBusy, "pause or stop the instance if it is changing that file", "cannot read the instance's files: %v", failure)
	}
	return err
}

func openRoot(ctx context.Context, x *Instance) error {
	unlock, err := x.lock(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	switch r := x.Record(); {
	case !r.Created, r.Is(skerryv1.InstanceStarting), r.Is(skerryv1.InstanceFailed):
		return r.NotRunning()
	case r.Launch.Instance.HostSystem:
		return problem.Invalid("instanceId", "download its home directory instead", "the instance has the host's system, and no root of its own")
	case r.Is(skerryv1.InstanceStopped):
		return x.reopen(ctx)
	}
	return nil
}

// Processes lists those of a running or paused instance, without the commands that hold devices.
func Processes(ctx context.Context, x *Instance) ([]*skerryv1.InstanceProcess, error) {
	init := x.Init(ctx)
	all := meter.ScanProcesses()
	switch r := x.Record(); { // after the scan, because init's number is free once it has ended
	case !r.Live(), r.Is(skerryv1.InstanceStarting), r.Run.End != nil:
		return nil, r.NotRunning()
	case init == 0:
		return nil, problem.New(connect.CodeUnavailable, problem.WorkspaceBusy, "repeat the call", "the instance's supervisor did not respond in time").Retry()
	}
	return all.List(init), nil
}

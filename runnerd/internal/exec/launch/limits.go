package launch

import (
	"cmp"
	"errors"

	"connectrpc.com/connect"
	"golang.org/x/sys/unix"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/sandbox/cgroup"
	"skerry.internal/sandbox/supervisor"
)

// SetLimits changes all of those limits of an instance's sandbox, or none. memory is to.Memory in bytes.
// A sandbox that has just ended needs no change.
func (l *Launcher) SetLimits(in supervisor.Instance, to *skerryv1.InstanceLimits, memory int64) error {
	dirs, processes, err := supervisor.CgroupsOf(in, uint64(to.GetMaxProcesses()))
	if err != nil {
		return explainLimits(err)
	}
	base := l.cfg.Settings().Base.Limits
	change := cgroup.Change{CPUShares: to.CpuShares}
	if to.Cpus != nil {
		change.CPUs = new(cmp.Or(*to.Cpus, base.CPUs))
	}
	if to.Memory != nil {
		change.MemoryBytes = new(cmp.Or(memory, base.MemoryBytes))
	}
	if to.MaxProcesses != nil {
		change.MaxProcs = &processes
	}
	return explainLimits(change.Apply(dirs))
}

func explainLimits(err error) error {
	var e *problem.Error
	switch {
	case errors.Is(err, supervisor.ErrNotRunning):
		return nil
	case errors.Is(err, cgroup.ErrFixed):
		e = problem.New(connect.CodeFailedPrecondition, problem.Unsupported, "stop it first", "cannot change while the instance runs, because %v", err)
		e.Field = "limits"
	case errors.Is(err, unix.EBUSY):
		e = problem.Invalid("limits.memory", "use a higher limit, or stop it first", "is less than the instance uses now")
	default:
		return err
	}
	return e
}

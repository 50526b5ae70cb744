package supervisor

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"

	"skerry.internal/sandbox/supervisor/internal/execdir"
	"skerry.internal/sandbox/supervisor/internal/proc"
)

// CgroupsOf returns those of a running instance, with the settings of its start. It also returns the
// value of pids.max that corresponds to a Profile.MaxProcesses.
func CgroupsOf(in Instance, maxProcesses uint64) (dirs []CgroupDir, pidsMax uint64, _ error) {
	spec, err := execdir.ReadSpec(in.dir)
	if err != nil {
		return nil, 0, err
	}
	if maxProcesses == 0 {
		return spec.Cgroups, spec.Limits.MaxProcs, nil
	}
	id, _, err := execdir.ReadIdentity(in.dir)
	if err != nil {
		return nil, 0, err
	}
	threads, err := proc.Numbers(fmt.Sprintf("/proc/%d/task", id.Init.PID))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, 0, ErrNotRunning
	}
	profile := spec.Command.Profile
	profile.MaxProcesses = maxProcesses
	pidsMax = profile.ProcessLimit() + uint64(len(threads))
	return spec.Cgroups, min(pidsMax, cmp.Or(spec.Limits.MaxProcs, pidsMax)), err
}

package launch

import (
	"cmp"

	"skerry.internal/sandbox"
	"skerry.internal/sandbox/supervisor"
)

// cpuHook pins an execution to the least used CPUs, beside its devices if possible.
func cpuHook(cpus *sandbox.Processors) hook {
	return hook{
		apply: func(r *request, p *sandbox.Policy) error {
			p.CPUSet = cpus.TakeNear(r.id, p.Limits.CPUs, p.PCIDevices)
			return nil
		},
		resume: func(r *request) error {
			cpus.Resume(r.id, supervisor.CPUSet(r.dir), cmp.Or(r.Resources.CPUs, r.settings.Base.Limits.CPUs))
			return nil
		},
		release: cpus.Release,
	}
}

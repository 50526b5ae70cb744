package instancestate

import (
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// SetLimits records new limits. A live instance's sandbox already has them.
type SetLimits struct {
	To *skerryv1.InstanceLimits
	// Memory is To.Memory in bytes.
	Memory int64
}

func (e SetLimits) apply(t *transition) error {
	if err := t.CheckSetLimits(e.To); err != nil {
		return err
	}
	spec, in, box := t.Status.Spec, *t.Launch.Instance, *t.Launch.Instance.Sandbox
	if cpus := e.To.Cpus; cpus != nil {
		spec.Cpus, box.Limits.CPUs = *cpus, *cpus
	}
	if memory := e.To.Memory; memory != nil {
		spec.Memory, box.Limits.Memory = *memory, e.Memory
	}
	if shares := e.To.CpuShares; shares != nil {
		spec.CpuShares, box.CPUShares = *shares, *shares
	}
	if most := e.To.MaxProcesses; most != nil {
		spec.MaxProcesses, box.Profile.MaxProcesses = *most, uint64(*most)
	}
	in.Sandbox = &box
	t.Launch.Instance = &in
	t.do(Save)
	return nil
}

// CheckSetLimits returns an error if a caller cannot change those limits.
func (r *Record) CheckSetLimits(to *skerryv1.InstanceLimits) error {
	switch {
	case r.Deleting, r.Is(skerryv1.InstanceStarting), r.Is(skerryv1.InstanceFailed):
		return r.NotRunning()
	case to.GetMaxProcesses() > 0 && (r.Launch.Instance.HostSystem || r.Status.Spec.Image == ""):
		return problem.Invalid("limits.maxProcesses", "leave it out", "does not apply to an instance with the host's system")
	}
	return nil
}

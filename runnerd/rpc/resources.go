package rpc

import (
	"cmp"

	"skerry.internal/internal/api/resources"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/execution"
)

func (s *submitter) applyResources(sub submission) error {
	r, err := resources.Parse(sub.prefix, sub.options)
	if err != nil {
		return err
	}
	family := cmp.Or(sub.header.Get(skerryv1.HeaderFamily), sub.workspace.Agent)
	sub.launch.Resources = execution.Resources{CPUs: r.CPUs, Memory: r.Memory, Shm: r.Shm, Family: family}
	sub.command.Cpus, sub.command.MemoryBytes, sub.command.ShmBytes = r.CPUs, uint64(r.Memory), uint64(r.Shm)
	return r.Check(sub.prefix, capacity(s.engine, s.current().MaxResources))
}

func capacity(engine *execution.Engine, most execution.Resources) *skerryv1.Capacity {
	total, free := engine.Capacity()
	return &skerryv1.Capacity{Cpus: total.CPUs, CpusFree: free.CPUs, Memory: uint64(total.Memory), MemoryFree: uint64(free.Memory),
		MaxCpus: most.CPUs, MaxMemory: uint64(most.Memory), MaxShm: uint64(most.Shm)}
}

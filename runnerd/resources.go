package runnerd

import (
	"cmp"
	"fmt"
	"runtime"

	"skerry.internal/config"
	"skerry.internal/internal/api/resources"
	"skerry.internal/runnerd/execution"
	"skerry.internal/runnerd/internal/host/hostmemory"
)

// Resources says what commands may request.
type Resources struct {
	// CPUs that commands can reserve in total. 0 means all that the daemon may use.
	CPUs float64 `yaml:"cpus"`
	// Memory for all sandboxes together. 0 means the host's memory minus memory_reserve.
	Memory config.Bytes `yaml:"memory"`
	// Memory that sandboxes leave to the host. 0 means 5%, but at least 256 MiB and at most 16 GiB.
	MemoryReserve config.Bytes `yaml:"memory_reserve"`
	// Enforce the total with a memory cgroup. With cgroup v1 this adds a few milliseconds to each launch.
	EnforceMemory bool `yaml:"enforce_memory"`
	// Most CPUs that one command may request. 0 means limits.cpus if that is set, otherwise the total.
	MaxCPUs float64 `yaml:"max_cpus"`
	// Most memory that one command may request. 0 means limits.memory if that is set, otherwise the total.
	MaxMemory config.Bytes `yaml:"max_memory"`
	// Largest /dev/shm that one command may request. 0 means the same as max_memory.
	MaxShm config.Bytes `yaml:"max_shm"`
	// Let a family of agents below its fair share exceed a configured number of slots. The default number can always be exceeded.
	LendSlots bool `yaml:"lend_slots"`
}

func (r Resources) validate() error {
	for key, n := range map[string]float64{"cpus": r.CPUs, "max_cpus": r.MaxCPUs} {
		if valid := n == 0 || n >= leastCPUs && n <= mostCPUs; !valid {
			return &config.FieldError{Field: "resources." + key, Problem: fmt.Sprintf("is %v, not from %v to %v", n, leastCPUs, mostCPUs), Remedy: "use 0 for the default"}
		}
	}
	for key, n := range map[string]config.Bytes{"memory": r.Memory, "memory_reserve": r.MemoryReserve, "max_memory": r.MaxMemory, "max_shm": r.MaxShm} {
		if n != 0 && n < leastMemory {
			return &config.FieldError{Field: "resources." + key, Problem: fmt.Sprintf("is %d bytes, less than %v", uint64(n), leastMemory), Remedy: "add a unit, as in 8G"}
		}
	}
	return nil
}

// capacity is what all executions share on a host with that much memory.
func (r Resources) capacity(host int64) (execution.Resources, error) {
	left := host - cmp.Or(int64(r.MemoryReserve), min(max(host/20, 256<<20), 16<<30, host/2))
	if left < int64(leastMemory) {
		return execution.Resources{}, &config.FieldError{Field: "resources.memory_reserve", Problem: "leaves none of the host's " + resources.Size(host) + " for sandboxes", Remedy: "lower it"}
	}
	return execution.Resources{CPUs: cmp.Or(r.CPUs, float64(runtime.NumCPU())), Memory: min(cmp.Or(int64(r.Memory), left), left)}, nil
}

// maxResources is the most that one command may request.
func (d *Daemon) maxResources() execution.Resources {
	s := d.settings.Load()
	r, limits := s.Resources, s.Limits
	total, _ := d.exec.Engine.Capacity()
	memory := min(cmp.Or(int64(r.MaxMemory), int64(limits.Memory), total.Memory), total.Memory)
	return execution.Resources{CPUs: min(cmp.Or(r.MaxCPUs, limits.CPUs, total.CPUs), total.CPUs), Memory: memory, Shm: min(cmp.Or(int64(r.MaxShm), memory), total.Memory)}
}

// reserveMemory sets the host's reserve aside and returns the remaining capacity.
func (d *Daemon) reserveMemory() (execution.Resources, error) {
	host, err := d.host.Sandboxes.Memory()
	if err != nil {
		return execution.Resources{}, err
	}
	if d.cfg.Resources.Memory == 0 { // a daemon without cgroups of its own can still be in one
		host = min(host, cmp.Or(hostmemory.FindAllocation().Size, host))
	}
	capacity, err := d.cfg.Resources.capacity(host)
	if err != nil || !d.cfg.Resources.EnforceMemory || d.cfg.StorageOnly {
		return capacity, err
	}
	if err := d.host.Sandboxes.LimitMemory(capacity.Memory); err != nil {
		d.deps.Logger.Warn("the host's memory reserve applies only to commands that request memory", "why", err)
	}
	return capacity, nil
}

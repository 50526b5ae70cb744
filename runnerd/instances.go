package runnerd

import (
	"time"

	"skerry.internal/config"
	"skerry.internal/runnerd/internal/host/hostlimits"
	"skerry.internal/runnerd/internal/host/hostmemory"
	"skerry.internal/runnerd/internal/instance"
	"skerry.internal/runnerd/internal/instance/instances"
	"skerry.internal/runnerd/internal/instance/occupancy"
)

// Instances limits long-lived sandboxes; see docs/operate/instance-hosts.md.
type Instances struct {
	// Maximum number of instances that are starting, running or paused. 0 refuses instances.
	Max int `yaml:"max"`
	// Percentage of max that is kept for agents with few instances, so that one agent cannot take all. At least one instance is kept
	// if max is 3 or more. 0 keeps none.
	ReservePercent int `yaml:"reserve_percent"`
	// Percentage of the sandboxes' memory up to which instances start, judged by measured use and recent starts. 0 starts them regardless of memory.
	MemoryPercent int `yaml:"memory_percent"`
	// Size limit of an instance's writable layer, and the most that it may request. An instance that exceeds it is stopped.
	// limits.workspace_entries limits its files. 0 means unlimited.
	Disk config.Bytes `yaml:"disk"`
	// How long a stopped instance keeps its files. 0 keeps them until it is deleted.
	KeepStopped config.Duration `yaml:"keep_stopped"`
}

func defaultInstances() Instances {
	return Instances{Max: 1152, ReservePercent: 10, MemoryPercent: 95, Disk: 100 << 30, KeepStopped: config.Duration(24 * time.Hour)}
}

func (i Instances) validate() error {
	switch {
	case i.Max < 0:
		return &config.FieldError{Field: "instances.max", Problem: "is negative", Remedy: "use the default, 1152"}
	case i.ReservePercent < 0 || i.ReservePercent > 50:
		return &config.FieldError{Field: "instances.reserve_percent", Problem: "is not between 0 and 50", Remedy: "use the default, 10"}
	case i.MemoryPercent < 0 || i.MemoryPercent > 100:
		return &config.FieldError{Field: "instances.memory_percent", Problem: "is not between 0 and 100", Remedy: "use the default, 95"}
	case i.Disk > 0 && i.Disk < 1<<20:
		return &config.FieldError{Field: "instances.disk", Problem: "is less than 1M", Remedy: "write a size with its unit, such as 100G"}
	case i.KeepStopped < 0:
		return &config.FieldError{Field: "instances.keep_stopped", Problem: "is negative", Remedy: "use the default, 24h"}
	}
	return nil
}

func (i Instances) reserve() int {
	if i.ReservePercent == 0 || i.Max < 3 {
		return 0
	}
	return max(i.Max/100*i.ReservePercent+i.Max%100*i.ReservePercent/100, 1)
}

// within lowers Max to what the host allows, and names the limit that decides.
func (i Instances) within(host []occupancy.HostLimit) (_ Instances, limitedBy string) {
	i.Max, limitedBy = occupancy.Fit(i.Max, i.Max != defaultInstances().Max, host)
	return i, limitedBy
}

func (d *Daemon) instanceConfig() instance.Config {
	var kernel []occupancy.HostLimit
	if !d.cfg.StorageOnly {
		kernel = hostlimits.Read()
	}
	if fit, by := d.cfg.Instances.within(kernel); by != occupancy.MaxKey {
		d.deps.Logger.Info("the host allows fewer instances than instances.max", "instances", fit.Max, "limit", by)
	}
	limits := func() instances.Limits {
		s := d.settings.Load()
		fit, by := s.Instances.within(kernel)
		return instances.Limits{Max: fit.Max, Reserve: fit.reserve(), LimitedBy: by, Bytes: int64(s.Instances.Disk), Entries: int64(s.Limits.WorkspaceEntries),
			MemoryPercent: s.Instances.MemoryPercent, KeepStopped: s.Instances.KeepStopped.D(), Hold: s.MaxTimeout.D()}
	}
	return instance.Config{Enabled: d.cfg.Instances.Max > 0, Limits: limits, Memory: d.memoryGauge(), Allocation: d.allocation,
		EvictAfter: func() time.Duration { return d.settings.Load().images.EvictAfter }}
}

// memoryGauge leaves out a default reserve that nothing enforces. The measured use already includes the daemon's.
func (d *Daemon) memoryGauge() *hostmemory.Gauge {
	all, pool := hostmemory.FindAllocation(), d.host.Sandboxes.MemoryCgroup()
	total, _ := d.exec.Engine.Capacity()
	if usual, err := (Resources{}).capacity(all.Size); err == nil && pool == "" && total.Memory >= usual.Memory {
		total.Memory = all.Size
	}
	return hostmemory.NewGauge(all, total.Memory, pool)
}

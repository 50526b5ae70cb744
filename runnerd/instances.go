package runnerd

import (
	"context"
	"path/filepath"
	"time"

	"skerry.internal/config"
	"skerry.internal/internal/api/rootmode"
	"skerry.internal/runnerd/internal/host/hostlimits"
	"skerry.internal/runnerd/internal/host/hostmemory"
	"skerry.internal/runnerd/internal/instance/instancehost"
	"skerry.internal/runnerd/internal/instance/instances"
	"skerry.internal/runnerd/internal/instance/occupancy"
	"skerry.internal/runnerd/internal/instance/profilespec"
	"skerry.internal/runnerd/journal"
	"skerry.internal/sandbox"
	"skerry.internal/sandbox/cgroup"
)

// Instances limits long-lived sandboxes; see docs/guides/instances.md.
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

// instanceConfig needs the engine, the launcher and the image store.
func instanceConfig(d *Daemon) instances.Config {
	workspaces, shared, log := d.workspaceConfig(), d.engine.Runtime, d.deps.Logger
	dir := filepath.Join(d.cfg.DataDir, "instances")
	var host []occupancy.HostLimit
	if !d.cfg.StorageOnly {
		host = hostlimits.Read()
	}
	if fit, by := d.cfg.Instances.within(host); by != occupancy.MaxKey {
		log.Info("the host allows fewer instances than instances.max", "instances", fit.Max, "limit", by)
	}
	return instances.Config{Dir: dir, VolumeDir: filepath.Join(d.cfg.DataDir, "named-volumes"), Shim: d.shim,
		Open: shared.Open, Executions: shared.Executions, IDs: shared.IDs, Workspaces: shared.Workspaces, Admit: shared.Admit,
		Records: journal.Instances{Journal: d.journal}, Journal: d.journal, Images: d.imageStore, Launcher: d.launcher,
		ChangedDirs: d.store.ChangedDirs, Space: d.keeper.Limits, Health: d.disk, HostFails: shared.HostFails, Chips: shared.Leases, Log: log, Metrics: d.deps.Metrics,
		Memory: memoryGauge(d), Kills: shared.Kills, Cutoff: d.allocation.Cutoff, Tier: d.launcher.Tier(),
		Cgroups:    profilespec.Cgroups{Memory: d.host.HasCgroup(cgroup.Memory), CPU: d.host.HasCgroup(cgroup.CPU), Pids: d.host.HasCgroup(cgroup.Pids)},
		Roots:      instancehost.Roots{Images: d.imageStore, Prefixes: d.prefixes, Launcher: d.launcher, Shim: d.shim, Log: log},
		Volumes:    volumeDirs(d),
		Disk:       instancehost.Disk{Dir: dir},
		NewSandbox: instancehost.Sandboxes{Launcher: d.launcher, Shims: shared.Shims, Log: log}.New,
		Limits: func() instances.Limits {
			s := d.settings.Load()
			fit, by := s.Instances.within(host)
			return instances.Limits{Max: fit.Max, Reserve: fit.reserve(), LimitedBy: by, Bytes: int64(s.Instances.Disk), Entries: int64(s.Limits.WorkspaceEntries),
				MemoryPercent: s.Instances.MemoryPercent, KeepStopped: s.Instances.KeepStopped.D(), Hold: s.MaxTimeout.D()}
		},
		AgentUID: func(ctx context.Context, agent string) (int, error) {
			if workspaces.UIDs == 0 {
				return -1, nil
			}
			uid, err := d.journal.AgentUID(ctx, agent, workspaces.FirstUID, workspaces.UIDs)
			return int(uid), err
		}}
}

// memoryGauge leaves out a default reserve that nothing enforces. The measured use already includes the daemon's.
func memoryGauge(d *Daemon) *hostmemory.Gauge {
	all, pool := hostmemory.FindAllocation(), d.host.MemoryCgroup()
	total, _ := d.engine.Capacity()
	if usual, err := (Resources{}).capacity(all.Size); err == nil && pool == "" && total.Memory >= usual.Memory {
		total.Memory = all.Size
	}
	return hostmemory.NewGauge(all, total.Memory, pool)
}

// logRootMode explains at startup what instances lack with one id.
func logRootMode(d *Daemon) {
	if d.imageStore.RootMode() == rootmode.Single && d.launcher.Backend() == sandbox.Bubblewrap && d.cfg.Instances.Max > 0 {
		d.deps.Logger.Info("instances: "+rootmode.Limit, "remedy", rootmode.Remedy)
	}
}

func volumeDirs(d *Daemon) instancehost.Volumes {
	return instancehost.Volumes{Images: d.imageStore, StoreOnly: d.cfg.StorageOnly}
}

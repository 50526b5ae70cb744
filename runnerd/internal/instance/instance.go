// Package instance opens the manager of instances, which are long-lived sandboxes. The packages below
// it have their state machine, admission, groups, volumes and services. Start at package instances.
package instance

import (
	"context"
	"time"

	"skerry.internal/internal/api/rootmode"
	"skerry.internal/internal/linux/sandboxnet"
	"skerry.internal/runnerd/environments"
	"skerry.internal/runnerd/internal/cluster/allocation"
	"skerry.internal/runnerd/internal/exec"
	"skerry.internal/runnerd/internal/host/hostmemory"
	"skerry.internal/runnerd/internal/instance/instancehost"
	"skerry.internal/runnerd/internal/instance/instances"
	"skerry.internal/runnerd/internal/instance/profilespec"
	"skerry.internal/runnerd/internal/instance/services"
	"skerry.internal/runnerd/journal"
	"skerry.internal/sandbox"
	"skerry.internal/sandbox/cgroup"
)

// Config has the limits of instances. A reload can change what its functions return.
type Config struct {
	// Enabled is false if the operator allows no instances.
	Enabled bool
	Limits  func() instances.Limits
	// EvictAfter is how long an unused build cache is kept. With 0, it is kept until space is low.
	EvictAfter func() time.Duration
	Memory     *hostmemory.Gauge
	Allocation *allocation.Clock
}

// Group has a runner's instances.
type Group struct {
	Manager *instances.Manager

	base         exec.Base
	cfg          Config
	bubblewrap   bool
	stopServices func()
}

// Open connects the instances and the engine. Neither has recovered anything yet.
func (g *Group) Open(ctx context.Context, b exec.Base, x *exec.Group, prefixes *environments.Prefixes, c Config) {
	g.base, g.cfg = b, c
	g.bubblewrap = x.Launcher.Backend() == sandbox.Bubblewrap
	shared, has := x.Engine.Runtime, b.Host.Sandboxes.HasCgroup
	dir, volumeDir := b.Path("instances"), b.Path("named-volumes")
	volumes := instancehost.Volumes{Images: b.Image.Store, StoreOnly: b.StorageOnly}
	volumes.HoldStored(ctx, volumeDir, b.Log)
	g.Manager = instances.New(instances.Config{
		Dir: dir, VolumeDir: volumeDir, Shim: b.Host.Shim, Log: b.Log, Metrics: b.Metrics,
		Open: shared.Open, Executions: shared.Executions, IDs: shared.IDs, Workspaces: shared.Workspaces, Admit: shared.Admit,
		HostFails: shared.HostFails, Chips: shared.Leases, Kills: shared.Kills,
		Records: journal.Instances{Journal: b.Disk.Journal}, Journal: b.Disk.Journal,
		ChangedDirs: b.Disk.Store.ChangedDirs, Space: b.Disk.Keeper.Limits, Health: b.Disk.Health,
		Images: b.Image.Store, Launcher: x.Launcher, Tier: x.Launcher.Tier(), AgentUID: b.Files.AgentUID,
		Limits: c.Limits, Memory: c.Memory, Cutoff: c.Allocation.Cutoff,
		Cgroups:    profilespec.Cgroups{Memory: has(cgroup.Memory), CPU: has(cgroup.CPU), Pids: has(cgroup.Pids)},
		Roots:      instancehost.Roots{Images: b.Image.Store, Prefixes: prefixes, Launcher: x.Launcher, Shim: b.Host.Shim, Log: b.Log},
		Volumes:    volumes,
		Disk:       instancehost.Disk{Dir: dir},
		NewSandbox: instancehost.Sandboxes{Launcher: x.Launcher, Shims: shared.Shims, Log: b.Log}.New,
	})
	g.stopServices = services.Start(g.Manager, services.Engine{Engine: x.Engine, Journal: b.Disk.Journal}, b.Log)
	x.Engine.Instances.Instances = g.Manager
	x.Engine.Runtime.Mounts = mounts{b.Image.Store, prefixes, g.Manager, g.bubblewrap}
}

// Start begins to watch the instances, and logs what they lack on a host with one id.
func (g *Group) Start() {
	g.Manager.Watch()
	g.base.Disk.Guard.AddCache(g.Manager.Volumes().FreeCaches)
	if g.base.Image.Store.RootMode() == rootmode.Single && g.bubblewrap && g.cfg.Enabled {
		g.base.Log.Info("instances: "+rootmode.Limit, "remedy", rootmode.Remedy)
	}
}

// Peers returns the members of an instance's group.
func (g *Group) Peers(id string) []sandboxnet.Peer { return g.Manager.Groups().Peers(id) }

// HoldsLease reports whether a lease belongs to the current run of an instance.
func (g *Group) HoldsLease(lease string) bool { return instances.HoldsLease(g.Manager, lease) }

// MarkDiskTrouble marks the instances that a fault of the disk affects.
func (g *Group) MarkDiskTrouble(detail string) { instances.MarkDiskTrouble(g.Manager, detail) }

// EvictCaches removes unused build caches until ctx ends.
func (g *Group) EvictCaches(ctx context.Context) {
	g.Manager.Volumes().EvictCaches(ctx, func(idle time.Duration) bool {
		after := g.cfg.EvictAfter()
		return after > 0 && idle > after || g.base.Disk.LowOnSpace(ctx)
	})
}

// Close leaves the instances running.
func (g *Group) Close() {
	if g.Manager != nil {
		g.Manager.Close()
		g.stopServices()
	}
}

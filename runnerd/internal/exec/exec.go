// Package exec opens the launcher and the engine, which are the core of a runner. The packages below
// it have the steps of an execution, from admission to its verdict, and what differs for a gang's ranks.
package exec

import (
	"context"
	"maps"

	"skerry.internal/internal/base/netfallback"
	"skerry.internal/internal/telemetry/tracing"
	"skerry.internal/proto/ids"
	"skerry.internal/runnerd/environments"
	"skerry.internal/runnerd/execution"
	"skerry.internal/runnerd/internal/device"
	"skerry.internal/runnerd/internal/device/leases"
	"skerry.internal/runnerd/internal/disk"
	"skerry.internal/runnerd/internal/exec/launch"
	"skerry.internal/runnerd/internal/exec/rankcopy"
	"skerry.internal/runnerd/internal/files"
	"skerry.internal/runnerd/internal/host"
	"skerry.internal/runnerd/internal/host/binds"
	"skerry.internal/runnerd/internal/image"
	"skerry.internal/runnerd/workspace"
	"skerry.internal/sandbox"
)

// The most output that an execution's record holds.
const (
	outputBytes = 40 << 10
	outputLines = 2000
)

// Base has the groups that are open before any sandbox can start.
type Base struct {
	host.Runner
	Host   *host.Group
	Disk   *disk.Group
	Files  *files.Group
	Image  *image.Group
	Device *device.Group
}

// Config has the operator's settings. Open adds what comes from Base to Launch and Engine.
type Config struct {
	Launch launch.Config
	Engine execution.Config
	// StrictSlots forbids lending slots to agents below their share.
	StrictSlots     bool
	TracingEndpoint string
}

// Group starts and supervises executions.
type Group struct {
	Launcher   *launch.Launcher
	Engine     *execution.Engine
	Leases     *leases.Server
	RankCopies *rankcopy.Copies
	Tracer     *tracing.Tracer // nil if tracing is off
	// ReleaseQueue lets recovered executions start; see Engine.HoldRecovered.
	ReleaseQueue func()
}

// Open makes an engine that has recovered nothing yet.
func (g *Group) Open(ctx context.Context, b Base, c Config) (err error) {
	if err := g.openLauncher(b, c.Launch); err != nil {
		return err
	}
	service := tracing.Service{Name: "skerry-runnerd", Instance: b.Name, Version: b.Version}
	if g.Tracer, err = tracing.New(ctx, c.TracingEndpoint, service, b.Log); err != nil {
		return err
	}
	if err := g.openEngine(b, c.Engine); err != nil {
		return err
	}
	g.Engine.SetTracer(g.Tracer)
	g.Engine.SetStrictSlots(c.StrictSlots)
	g.ReleaseQueue = g.Engine.HoldRecovered()
	return nil
}

func (g *Group) openLauncher(b Base, c launch.Config) (err error) {
	if c.CPUs, err = sandbox.NewProcessors(); err != nil {
		return err
	}
	configured := c.Settings
	hostFallback := b.Host.NetworkFallback() == netfallback.Host
	c.Settings = func() launch.Settings {
		s := configured()
		s.HostFallback = hostFallback
		return s
	}
	g.Leases = leases.New()
	c.DataDir, c.Log = b.DataDir, b.Log
	c.Shim, c.ToolProgram = b.Host.Shim, b.Host.ToolProgram
	c.Host, c.Gateway, c.Accounts = b.Host.Sandboxes, b.Host.Gateway, b.Host.Accounts
	c.Images, c.ImageStore = b.Image.Allowed, b.Image.Store
	c.Devices, c.Leases = b.Device.Devices, g.Leases
	c.Binds = binds.New(b.Path("bind-users.json"))
	g.Launcher = launch.New(c)
	return nil
}

func (g *Group) openEngine(b Base, c execution.Config) (err error) {
	c.StorageOnly, c.Step = b.StorageOnly, b.Step
	c.OutputBytes, c.OutputLines = outputBytes, outputLines
	c.ShimPath, c.LaunchFailed = b.Host.Shim, b.Host.Health.Suspect
	c.SharedCgroup = b.Host.Sandboxes.MemoryCgroup() == "" && !b.StorageOnly
	if g.Engine, err = execution.New(c, b.Disk.Journal, b.Files.Workspaces, g.Launcher, b.Log, b.Metrics); err != nil {
		return err
	}
	g.Engine.Runtime.Disk = b.Disk.Health
	g.Engine.Runtime.Overflow = b.Disk.Overflow
	g.Engine.Runtime.HostFails = b.Host.Health.Fails
	if b.Device.Devices != nil {
		g.Engine.Runtime.Leases = b.Device.Devices
	}
	return nil
}

// OpenRankCopies adds the directories of ranks to the workspaces that the engine recovers.
func (g *Group) OpenRankCopies(ctx context.Context, b Base, prefixes *environments.Prefixes, into map[string]*workspace.Workspace) error {
	c := b.Files.Config
	c.Kind = ids.RankCopy
	m, err := b.Files.OpenPrivate(b.Path("ranks"), c)
	if err != nil {
		return err
	}
	g.RankCopies = &rankcopy.Copies{Workspaces: m, Store: b.Disk.Store, Engine: g.Engine, Prefixes: prefixes, Log: b.Log}
	recorded, err := m.Recorded(ctx)
	maps.Copy(into, recorded)
	return err
}

// Stop refuses new leases and executions, and ends the calls that wait for one.
func (g *Group) Stop() {
	if g.Leases != nil {
		g.Leases.Close()
	}
	if g.Engine != nil {
		g.Engine.Stop()
	}
}

// CloseEngine leaves running executions to their supervisors.
func (g *Group) CloseEngine() {
	if g.Engine != nil {
		g.Engine.Close()
	}
}

// CloseLauncher follows the closing of all that starts sandboxes.
func (g *Group) CloseLauncher() {
	if g.Launcher != nil {
		g.Launcher.Close()
	}
}

package runnerd

import (
	"cmp"
	"context"
	"crypto/tls"
	"os"
	"time"

	"skerry.internal/cas"
	"skerry.internal/cas/reapi"
	"skerry.internal/internal/format/batch"
	"skerry.internal/runnerd/environments"
	"skerry.internal/runnerd/execution"
	"skerry.internal/runnerd/internal/cluster"
	"skerry.internal/runnerd/internal/disk/diskuse"
	"skerry.internal/runnerd/internal/exec"
	"skerry.internal/runnerd/internal/exec/launch"
	"skerry.internal/runnerd/internal/host"
	"skerry.internal/runnerd/internal/host/hostmemory"
	"skerry.internal/runnerd/internal/image/emulation"
	"skerry.internal/runnerd/internal/image/imagestore"
	"skerry.internal/runnerd/transfer"
	"skerry.internal/runnerd/workspace"
	"skerry.internal/sandbox"
)

// The methods in this file give each group its part of the configuration.

const maxChangedPaths = 200

func (d *Daemon) openHost(ctx context.Context) (err error) {
	c := host.Config{TryLaunch: d.tryLaunch}
	if c.Shim, err = findShim(d.cfg.Sandbox.Shim); err != nil {
		return err
	}
	if err := d.cfg.Sandbox.findReadOnly(); err != nil {
		return err
	}
	if c.Accounts, err = d.cfg.accounts(ctx); err != nil {
		return err
	}
	if c.Network, err = d.cfg.Network.gateway(d.runner.Path("egress"), sandbox.EgressSocket, d.cfg.Name); err != nil {
		return err
	}
	c.OpenBackend = func(base sandbox.Config) (*sandbox.Host, error) { return openSandbox(ctx, d.cfg, base, d.deps.Logger) }
	return d.host.Open(d.runner, c)
}

func (d *Daemon) openCluster(context.Context) error {
	proxy, err := d.cfg.proxy()
	if err != nil {
		return err
	}
	return d.cluster.Open(d.runner, cluster.Config{
		Coordinators: d.cfg.Coordinators, CoordinatorsFile: d.cfg.CoordinatorsFile, JoinTokenFile: d.cfg.JoinTokenFile,
		Proxy: proxy, HasCAFile: d.cfg.TLS.CAFile != "",
		Trust: func() (*tls.Config, error) { return d.settings.Load().TLS.config() }})
}

func (d *Daemon) openDisk(ctx context.Context) error {
	s := d.cfg.Store
	budget := &diskuse.Budget{Dir: d.cfg.DataDir, Limit: int64(s.DiskLimit), FreePercent: s.MinFreePercent}
	overflow := &diskuse.Overflow{Budget: budget, Reserve: int64(s.MinFree), Log: d.runner.Log}
	if handover := d.cfg.Pilot.Handover.D(); handover > 0 {
		overflow.Leave = func() {
			d.allocation.Set(time.Now().Add(handover), batch.Preempted, "it passed store.disk_limit, and left before an eviction")
		}
	}
	return d.disk.Open(ctx, cas.Tracking(s.ChangeTracking), s.upkeep(), overflow)
}

func (d *Daemon) openFiles(context.Context) error {
	c := workspace.Config{MaxQueue: d.cfg.Limits.WorkspaceQueue, MaxChangedPaths: maxChangedPaths,
		KeepFree: int64(d.cfg.Store.MinFree) / 2, Floor: workspace.Floor{AllowSecrets: d.cfg.AllowSecretPaths}}
	c.MaxFileBytes, c.Quota = d.workspaceLimits(d.cfg.Limits)
	if os.Geteuid() == 0 {
		agents := d.cfg.agents()
		c.FirstUID, c.UIDs = agents.First, agents.Count
		c.AgentUID = d.agentUIDs().Of
	}
	return d.files.Open(d.runner, &d.disk, c)
}

func (d *Daemon) openImages(ctx context.Context) error {
	memory, _ := d.host.Sandboxes.Memory() // openExec reports this error
	c := imagestore.Config{
		Memory:     min(memory, cmp.Or(hostmemory.FindAllocation().Size, memory)),
		Probe:      d.cfg.layerOptions(d.host.Shim, d.runner.Path("images")),
		Settings:   func() imagestore.Settings { return d.settings.Load().images },
		KeepInodes: int64(d.cfg.Store.MinFreeInodes),
		FileServer: fileServer(d.host.Shim),
	}
	if !d.runner.StorageOnly {
		c.Emulators = emulation.Probe(ctx, d.host.Shim, d.cfg.Images.Emulate, d.cfg.Images.Emulators)
	}
	return d.image.Open(ctx, d.runner, &d.disk, &d.files, c, d.cfg.Sandbox.allowedImages(d.host.Sandboxes))
}

func (d *Daemon) openExec(ctx context.Context) error {
	capacity, err := d.reserveMemory()
	if err != nil {
		return err
	}
	cfg, build := d.cfg, d.cfg.Environments.Limits
	d.reporter = &settingsReporter{daemon: d}
	return d.exec.Open(ctx, d.base(), exec.Config{
		Launch: launch.Config{
			ExecutionDir: cfg.executionDir,
			Settings:     func() launch.Settings { return d.settings.Load().launch },
			Content:      func() map[string]string { return d.reporter.report(time.Second).GetContent() },
			BuildLimits:  sandbox.Limits{CPUs: build.CPUs, MemoryBytes: int64(build.Memory)},
			// These two groups open later, but before the first launch.
			Prefixes: func() *environments.Prefixes { return d.environment.Prefixes },
			Peers:    d.instance.Peers,
		},
		Engine: execution.Config{
			Dir: cfg.executionDir(""), Slots: cfg.slots(), Capacity: capacity, KeepLogs: cfg.KeepLogs.D(), KeepExecutions: cfg.KeepExecutions,
			Runner: cfg.Name, Pilot: cfg.Pilot.Expires != "", GangLog: d.settings.Load().launch.Log, ReserveAfter: cfg.NPU.reserveAfter(),
		},
		StrictSlots:     cfg.Slots > 0 && !cfg.Resources.LendSlots,
		TracingEndpoint: cfg.Tracing.Endpoint,
	})
}

func (d *Daemon) startTransfers(ctx context.Context) error {
	c := transfer.Config{MaxRunning: d.cfg.Transfers.MaxRunning, Bandwidth: int64(d.cfg.Transfers.Bandwidth), Advertise: d.cfg.Peer.advertised(),
		HomeRoom: diskuse.Home{Guard: d.disk.Guard}.Room}
	return d.files.StartTransfers(ctx, &d.cluster, c, d.cfg.Peer.Listen)
}

func (d *Daemon) serveCache(ctx context.Context) error {
	c := d.cfg.REAPI
	return d.disk.ServeCache(ctx, reapi.ServerConfig{Config: reapi.Config{MaxBytes: int64(c.MaxBytes), MaxBlobs: int64(c.MaxBlobs)},
		Listen: c.Listen, TokenFile: c.TokenFile, CertFile: c.CertFile, KeyFile: c.KeyFile})
}

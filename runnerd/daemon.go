// Package runnerd is the daemon of a compute host: it keeps workspaces, runs
// executions in sandboxes and serves a coordinator over a connection that it
// dials itself.
//
// This package has the configuration, the doctor, and the order in which the daemon starts and stops.
// Each directory in internal is a group of packages, and its own package connects them.
package runnerd

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"skerry.internal/envmgr"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/cluster"
	"skerry.internal/runnerd/internal/cluster/allocation"
	"skerry.internal/runnerd/internal/cluster/owndrain"
	"skerry.internal/runnerd/internal/device"
	"skerry.internal/runnerd/internal/disk"
	"skerry.internal/runnerd/internal/environment"
	"skerry.internal/runnerd/internal/exec"
	"skerry.internal/runnerd/internal/files"
	"skerry.internal/runnerd/internal/host"
	"skerry.internal/runnerd/internal/image"
	"skerry.internal/runnerd/internal/instance"
	"skerry.internal/runnerd/internal/tools"
	"skerry.internal/runnerd/rpc"
	"skerry.internal/runnerd/workspace"
)

// Deps are what the daemon gets from its main.
type Deps struct {
	Logger  *slog.Logger
	Metrics prometheus.Registerer
	Version string
	// Step is told of each step of an execution after which the daemon may crash.
	// It is for tests, which crash there; nil: nobody is.
	Step func(step string)

	// Report describes the process to admins, given the configuration in effect. It may be nil.
	Report func(ctx context.Context, req *skerryv1.ReportDaemonRequest, cfg any) *skerryv1.ReportDaemonResponse
	// ConfirmAllocation is called before a pilot acts on the end of its allocation, which the
	// scheduler may have moved. It can call SetAllocation. It may be nil.
	ConfirmAllocation func(context.Context, *Daemon)

	managers []envmgr.Manager // for tests; nil: those of the configuration
	scanWait time.Duration    // for tests; 0: defaultScanWait
}

// Daemon is one runner. Its owner calls Run and then Close.
type Daemon struct {
	// cfg is the configuration at startup, and settings has the reloadable keys.
	cfg        Config
	settings   atomic.Pointer[settings]
	reloading  sync.Mutex
	deps       Deps
	runner     host.Runner
	allocation *allocation.Clock
	drain      owndrain.Drain

	// Each group imports only those above it, and can be closed even if it was not opened.
	host        host.Group
	cluster     cluster.Group
	disk        disk.Group
	files       files.Group
	image       image.Group
	device      device.Group
	exec        exec.Group
	environment environment.Group
	instance    instance.Group
	tools       tools.Group

	services *rpc.Services
	reporter *settingsReporter
	handler  http.Handler
}

// New opens the data directory, probes the host and takes up what ran before.
func New(ctx context.Context, cfg Config, deps Deps) (*Daemon, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	s, err := newSettings(cfg)
	if err != nil {
		return nil, err
	}
	d := &Daemon{cfg: s.Config, deps: deps}
	d.runner = host.Runner{Name: cfg.Name, Version: deps.Version, DataDir: cfg.DataDir, StorageOnly: cfg.StorageOnly,
		Log: deps.Logger, Metrics: deps.Metrics, Step: deps.Step}
	d.settings.Store(s)
	expires, _ := cfg.Pilot.expires() // Validate has checked it
	d.allocation = allocation.New(expires, cfg.Pilot.Handover.D())
	defer disk.ReleaseForStart(d.cfg.DataDir)()
	if err := d.open(ctx); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

func (d *Daemon) open(ctx context.Context) error {
	if err := d.disk.Lock(d.runner); err != nil {
		return fmt.Errorf("data_dir: %w", err)
	}
	for _, warning := range d.cfg.warnings() {
		d.deps.Logger.Warn("doubtful configuration", "detail", warning)
	}
	for _, step := range []func(context.Context) error{
		d.openHost, d.openCluster, d.openDisk, d.openFiles, d.openImages, d.openDevices, d.openExec, d.openEnvironments,
		d.recover,
		d.startTransfers, d.startEnvironments, d.startMaintenance, d.serveCache, d.openCalls,
	} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (d *Daemon) base() exec.Base {
	return exec.Base{Runner: d.runner, Host: &d.host, Disk: &d.disk, Files: &d.files, Image: &d.image, Device: &d.device}
}

// recover continues the work that had not ended, and frees the devices of all other work.
func (d *Daemon) recover(ctx context.Context) error {
	if err := d.cluster.Claim.Take(ctx, d.runner, d.disk.Journal, d.exec.Engine, d.image.Store); err != nil {
		return err
	}
	recorded, err := d.files.Workspaces.Recorded(ctx)
	if err != nil {
		return err
	}
	if err := d.environment.OpenSteps(ctx, recorded); err != nil {
		return err
	}
	if err := d.exec.OpenRankCopies(ctx, d.base(), d.environment.Prefixes, recorded); err != nil {
		return err
	}
	if err := d.recoverSandboxes(ctx, recorded); err != nil {
		return err
	}
	d.device.Start(func(id string) bool { return d.exec.Engine.Live(id) || d.instance.HoldsLease(id) })
	return nil
}

func (d *Daemon) recoverSandboxes(ctx context.Context, recorded map[string]*workspace.Workspace) error {
	d.instance.Open(ctx, d.base(), &d.exec, d.environment.Prefixes, d.instanceConfig())
	resumeInstances, err := d.instance.Manager.Recover(ctx, recorded)
	if err != nil {
		return err
	}
	if err := d.exec.Engine.Recover(ctx, recorded); err != nil {
		return err
	}
	defer resumeInstances()
	workers := tools.Config{MaxWorkers: int(d.cfg.Tools.MaxWorkers), Grant: d.cfg.grant}
	if err := d.tools.Open(ctx, d.base(), d.exec.Launcher, &d.cluster.Relay, workers); err != nil {
		return err
	}
	return d.exec.Launcher.Sweep(func(id string) bool {
		return d.exec.Engine.Live(id) || d.instance.Manager.Live(id) || d.tools.Live(id)
	})
}

func (d *Daemon) startMaintenance(context.Context) error {
	d.exec.Engine.StartRetention()
	d.disk.Keeper.DropIdle(d.cfg.Store.DropIdleAfter.D(), d.files.Workspaces.DropIdle)
	d.disk.Keeper.Start()
	d.image.Store.Start()
	d.instance.Start()
	d.disk.WatchDamage(d.files.Workspaces, d.environment.Prefixes, d.image.Store)
	return nil
}

// Close releases everything. Running executions continue under their supervisors.
func (d *Daemon) Close() error {
	d.disk.StopTasks()
	d.environment.Stop()
	filesErr := d.files.Close()
	d.exec.Stop()
	d.instance.Close()
	d.exec.CloseEngine()
	d.image.Close()
	d.exec.Tracer.Close()
	d.tools.Close()
	d.environment.Close()
	d.device.Close()
	d.host.CloseGateway()
	d.exec.CloseLauncher()
	hostErr := d.host.Close()
	diskErr := d.disk.Close()
	return errors.Join(filesErr, hostErr, diskErr)
}

// Package runnerd is the daemon of a compute host: it keeps workspaces, runs
// executions in sandboxes and serves a coordinator over a connection that it
// dials itself.
package runnerd

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"skerry.internal/cas"
	"skerry.internal/cas/reapi"
	"skerry.internal/envmgr"
	"skerry.internal/internal/base/dirlock"
	"skerry.internal/internal/base/endpoint"
	"skerry.internal/internal/base/trustdir"
	"skerry.internal/internal/telemetry/exposition"
	"skerry.internal/internal/telemetry/tracing"
	"skerry.internal/proto/identity"
	"skerry.internal/proto/ids"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/devices"
	"skerry.internal/runnerd/environments"
	"skerry.internal/runnerd/execution"
	"skerry.internal/runnerd/internal/cluster/allocation"
	"skerry.internal/runnerd/internal/cluster/owner"
	"skerry.internal/runnerd/internal/device/leases"
	"skerry.internal/runnerd/internal/disk/damage"
	"skerry.internal/runnerd/internal/disk/diskuse"
	"skerry.internal/runnerd/internal/exec/launch"
	"skerry.internal/runnerd/internal/exec/rankcopy"
	"skerry.internal/runnerd/internal/host/health"
	"skerry.internal/runnerd/internal/image/images"
	"skerry.internal/runnerd/internal/image/imagestore"
	"skerry.internal/runnerd/internal/instance/instances"
	"skerry.internal/runnerd/internal/instance/services"
	"skerry.internal/runnerd/internal/tools/toolhost"
	"skerry.internal/runnerd/journal"
	"skerry.internal/runnerd/outputs"
	"skerry.internal/runnerd/rpc"
	"skerry.internal/runnerd/transfer"
	"skerry.internal/runnerd/upkeep"
	"skerry.internal/runnerd/workspace"
	"skerry.internal/sandbox"
	"skerry.internal/sandbox/egress"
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
}

// Daemon is one runner. Its owner calls Run and then Close.
type Daemon struct {
	// cfg is the configuration at startup, and settings has the reloadable keys.
	cfg          Config
	settings     atomic.Pointer[settings]
	deps         Deps
	store        *cas.Store
	journal      *journal.Journal
	keeper       *upkeep.Keeper
	damage       *damage.Monitor
	cache        *reapi.Server // nil: not served
	launcher     *launch.Launcher
	shim         string
	host         *sandbox.Host
	images       *images.Allowlist
	imageStore   *imagestore.Store
	instances    *instances.Manager
	stopServices func()
	gateway      *egress.Gateway
	accounts     launch.Accounts
	devices      *devices.Devices   // nil: the host has none
	workloads    *devices.Workloads // nil: the host has no devices
	engine       *execution.Engine
	workspaces   *workspace.Manager
	// revisions are the workspaces in which environments are built.
	revisions    *workspace.Manager
	rankCopies   *rankcopy.Copies
	prefixes     *environments.Prefixes
	environments *envmgr.Service // nil: not enabled
	wheels       *environments.Wheels
	services     *rpc.Services
	handler      http.Handler
	transfers    *transfer.Manager
	peers        *http.Server // nil: other runners go by a coordinator alone
	relay        relayWay
	workers      *toolhost.Host // nil: runnerd-tools is not installed
	identity     *identity.Identity
	membership   *membership
	owner        owner.Owner
	lock         *dirlock.Lock
	health       *health.Monitor
	disk         *health.Disk
	allocation   *allocation.Clock
	tracer       *tracing.Tracer // nil: tracing is off
	suspect      atomic.Bool     // see rpc.Config
	leases       *leases.Server
	releaseQueue func() // see Engine.HoldRecovered
	// diskGuard admits new work; see watchDisk for the tasks.
	diskGuard     *diskuse.Guard
	diskTasks     sync.WaitGroup
	stopDiskTasks func()
	// refresh asks for the next certificate.
	refresh chan struct{}

	// trust has the CAs of tls.ca_file while a runner without a certificate runs, and token its token.
	trust     atomic.Pointer[tls.Config]
	token     func() (string, error)
	reloading sync.Mutex

	mu       sync.Mutex
	attached bool
	changed  chan struct{} // closed and renewed when attached changes
}

const (
	metaNumber      = "runner_number"
	metaCluster     = "cluster_id"
	maxRequestBytes = 16 << 20
	maxChangedPaths = 200
	outputBytes     = 40 << 10
	outputLines     = 2000
)

// New opens the data directory, probes the host and takes up what ran before.
func New(ctx context.Context, cfg Config, deps Deps) (*Daemon, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	s, err := newSettings(cfg)
	if err != nil {
		return nil, err
	}
	d := &Daemon{cfg: s.Config, deps: deps, changed: make(chan struct{}), refresh: make(chan struct{}, 1)}
	d.settings.Store(s)
	expires, _ := cfg.Pilot.expires() // Validate has checked it
	d.allocation = allocation.New(expires, cfg.Pilot.Handover.D())
	defer releaseForStart(d.cfg.DataDir)()
	if err := d.open(ctx); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

func (d *Daemon) open(ctx context.Context) (err error) {
	cfg := d.cfg
	if d.lock, err = lockDataDir(cfg); err != nil {
		return fmt.Errorf("data_dir: %w", err)
	}
	if err := trustdir.Check(cfg.DataDir); err != nil { // no refusal, because container volumes are often writable by a group
		d.deps.Logger.Warn("other users can change data_dir", "err", err)
	}
	for _, warning := range cfg.warnings() {
		d.deps.Logger.Warn("doubtful configuration", "detail", warning)
	}
	if err := d.openHost(ctx); err != nil {
		return err
	}
	if d.identity, err = identity.Open(filepath.Join(cfg.DataDir, "tls")); err != nil {
		return err
	}
	d.cfg.Coordinators = endpoint.CompleteAll(cfg.Coordinators, d.identity.Ready() || cfg.JoinTokenFile != "" || cfg.TLS.CAFile != "")
	d.registerSelf(d.deps.Metrics)
	if d.membership, err = d.newMembership(); err != nil {
		return err
	}
	if err := d.openState(ctx); err != nil {
		return err
	}
	if err := openImages(ctx, d); err != nil {
		return err
	}
	if err := d.openDevices(ctx); err != nil {
		return err
	}
	if err := d.openLauncher(); err != nil {
		return err
	}
	capacity, err := d.reserveMemory()
	if err != nil {
		return err
	}
	if d.tracer, err = tracing.New(ctx, cfg.Tracing.Endpoint, tracing.Service{Name: "skerry-runnerd", Instance: cfg.Name, Version: d.deps.Version}, d.deps.Logger); err != nil {
		return err
	}
	d.health = health.New(d.tryLaunch, d.deps.Logger)
	d.engine, err = execution.New(execution.Config{Dir: cfg.executionDir(""), ShimPath: d.shim, Slots: cfg.slots(), Capacity: capacity, StorageOnly: cfg.StorageOnly, SharedCgroup: d.host.MemoryCgroup() == "" && !cfg.StorageOnly,
		OutputBytes: outputBytes, OutputLines: outputLines, KeepLogs: cfg.KeepLogs.D(), KeepExecutions: cfg.KeepExecutions, LaunchFailed: d.health.Suspect, Step: d.deps.Step,
		Pilot: cfg.Pilot.Expires != "", GangLog: d.settings.Load().launch.Log, ReserveAfter: cmp.Or(cfg.NPU.ReserveAfter.D(), 10*time.Minute)},
		d.journal, d.workspaces, d.launcher, d.deps.Logger, d.deps.Metrics)
	if err != nil {
		return err
	}
	d.engine.Runtime.Disk, d.disk.Recovering = d.disk, d.imageStore.Guard.DropUnsynced
	d.engine.Runtime.HostFails = d.health.Fails
	if d.devices != nil {
		d.engine.Runtime.Leases = d.devices
	}
	d.engine.SetTracer(d.tracer)
	d.engine.SetStrictSlots(cfg.Slots > 0 && !cfg.Resources.LendSlots)
	d.releaseQueue = d.engine.HoldRecovered()
	if err := d.openPrefixes(); err != nil {
		return err
	}
	if err := d.recover(ctx); err != nil {
		return err
	}
	if d.devices != nil {
		d.devices.Start(func(id string) bool { return d.engine.Live(id) || instances.HoldsLease(d.instances, id) })
	}
	if err := d.openTransfers(ctx); err != nil {
		return err
	}
	if err := d.openEnvironments(ctx); err != nil {
		return err
	}
	d.engine.StartRetention()
	d.keeper.DropIdle(cfg.Store.DropIdleAfter.D(), d.workspaces.DropIdle)
	d.keeper.Start()
	d.imageStore.Start()
	d.instances.Watch()
	logRootMode(d)
	d.damage = damage.Start(d.store, damage.Owners{Journal: d.journal, Workspaces: d.workspaces, Prefixes: d.prefixes, Images: d.imageStore}, d.deps.Logger, d.deps.Metrics)
	if err := d.serveCache(ctx); err != nil {
		return err
	}
	return d.openCalls()
}

// openState opens what is kept: the store, the journal and the workspaces.
func (d *Daemon) openState(ctx context.Context) (err error) {
	dir := d.cfg.DataDir
	// The store's lock comes first: two daemons on one directory do no harm.
	if d.store, err = cas.Open(ctx, filepath.Join(dir, "cas"), cas.Config{Logger: d.deps.Logger, Tracking: cas.Tracking(d.cfg.Store.ChangeTracking)}); err != nil {
		return fmt.Errorf("open store: %w", err)
	}
	var options string
	if d.cfg.StorageOnly { // the doctor reads the journal of a runner with devices
		options = d.lock.SQLiteOptions()
	}
	if d.journal, err = journal.OpenWith(ctx, dir, options); err != nil {
		return err
	}
	registerStore(d.deps.Metrics, d.store)
	d.keeper = upkeep.New(d.store, d.journal, dir, d.cfg.Store.upkeep(), d.deps.Logger, d.deps.Metrics)
	d.disk = newDisk(ctx, d)
	d.diskGuard = diskuse.NewGuard(d.keeper, d.deps.Logger)
	d.diskGuard.Disk = d.disk
	d.workspaces, err = workspace.NewManager(filepath.Join(dir, "workspaces"), d.store, d.journal, d.workspaceConfig(), d.deps.Logger, d.deps.Metrics)
	return err
}

// openCalls makes what answers a coordinator, of all that is open.
func (d *Daemon) openCalls() error {
	cfg := d.cfg
	results, err := outputs.Open(filepath.Join(cfg.DataDir, "outputs"), cfg.KeepLogs.D())
	if err != nil {
		return err
	}
	calls := rpc.Config{Outputs: results, Storage: d.watchDisk(results), Data: cfg.DataDir, Name: cfg.Name, Version: d.deps.Version, Labels: cfg.Labels, Slots: cfg.slots(), Tier: d.launcher.Tier(),
		TierAtLeast: func(tier string) bool { return d.host.Report().Tier.AtLeast(sandbox.Tier(tier)) }, ResolveImage: d.images.Resolve,
		StorageOnly: cfg.StorageOnly, Allocation: d.allocation, Journal: d.journal, Copies: d.rankCopies,
		Images: d.imageStore, Instances: d.instances, Backend: d.launcher.Backend(), Damage: d.damage, Workers: d.workers, ToolServices: cfg.toolServices(),
		Owner:    d.accounts.Owner,
		Instance: d.owner.String(), Suspect: d.suspect.Load, LaunchProblem: d.launchProblem,
		MaxRequestBytes: maxRequestBytes, Attached: d.attach, Watched: func() { d.suspect.Store(false); d.releaseQueue(); d.setAttached(true) }, Collect: d.keeper.CollectSoon, Refresh: d.refreshCertificate, Coordinators: d.membership.learn, Transfers: d.transfers, Environments: d.environments, Wheels: d.wheels, Devices: d.devices, Workloads: d.workloads}
	if d.deps.Report != nil {
		calls.Report = d.report
	}
	d.applySettings(&calls)
	d.services = rpc.New(calls, d.engine, d.workspaces, d.store, d.deps.Logger)
	d.services.ServeLeases(d.leases, d.relay.admitLease)
	d.handler = exposition.OnLink(exposition.Of(d.deps.Metrics), d.tracer.Handler(d.services.Handler()))
	return nil
}

// serveCache starts the remote cache when it is configured.
func (d *Daemon) serveCache(ctx context.Context) (err error) {
	c := d.cfg.REAPI
	if c.Listen == "" {
		return nil
	}
	d.cache, err = reapi.Listen(ctx, d.store, reapi.ServerConfig{Config: reapi.Config{MaxBytes: int64(c.MaxBytes), MaxBlobs: int64(c.MaxBlobs), Admit: d.keeper.Admit},
		Listen: c.Listen, TokenFile: c.TokenFile, CertFile: c.CertFile, KeyFile: c.KeyFile}, d.deps.Logger)
	if err != nil {
		return fmt.Errorf("reapi: %w", err)
	}
	d.deps.Logger.Info("remote cache served", "address", d.cache.Addr())
	go func() {
		if err := d.cache.Serve(); err != nil {
			d.deps.Logger.Error("remote cache ended", "err", err)
		}
	}()
	return nil
}

func (d *Daemon) workspaceConfig() workspace.Config {
	c := workspace.Config{MaxQueue: d.cfg.Limits.WorkspaceQueue, MaxChangedPaths: maxChangedPaths,
		AdmitAgent: d.diskGuard.Admit, KeepFree: int64(d.cfg.Store.MinFree) / 2, Floor: workspace.Floor{AllowSecrets: d.cfg.AllowSecretPaths}, Step: d.deps.Step}
	c.MaxFileBytes, c.Quota = d.workspaceLimits(d.cfg.Limits)
	if os.Geteuid() == 0 {
		agents := d.cfg.agents()
		c.FirstUID, c.UIDs = agents.First, agents.Count
	}
	return c
}

// recover restores the runner's number and takes up what had not ended.
func (d *Daemon) recover(ctx context.Context) error {
	if err := d.claim(ctx); err != nil {
		return err
	}
	text, err := d.journal.Meta(ctx, metaNumber)
	if err != nil {
		return err
	}
	if text == "" {
		d.suspect.Store(true)
	} else {
		number, err := strconv.ParseUint(text, 10, 32)
		if err != nil || number > ids.MaxRunner {
			return fmt.Errorf("journal has runner number %q", text)
		}
		d.engine.SetNumber(uint32(number))
	}
	recorded, err := d.workspaces.Recorded(ctx)
	if err == nil {
		err = errors.Join(d.stepWorkspaces(ctx, recorded), openRankCopies(ctx, d, recorded))
	}
	if err != nil {
		return err
	}
	ofInstances := instanceConfig(d)
	volumeDirs(d).HoldStored(ctx, ofInstances.VolumeDir, d.deps.Logger)
	d.instances = instances.New(ofInstances)
	d.stopServices = services.Start(d.instances, services.Engine{Engine: d.engine, Journal: d.journal}, d.deps.Logger)
	d.engine.Instances.Instances = d.instances
	d.engine.Runtime.Mounts = mounts{d.imageStore, d.prefixes, d.instances, d.launcher.Backend() == sandbox.Bubblewrap}
	resumeInstances, err := d.instances.Recover(ctx, recorded)
	if err == nil {
		err = d.engine.Recover(ctx, recorded)
	}
	if err != nil {
		return err
	}
	defer resumeInstances()
	if err := d.openWorkers(ctx); err != nil {
		return err
	}
	return d.launcher.Sweep(func(id string) bool {
		return d.engine.Live(id) || d.instances.Live(id) || d.workers != nil && d.workers.Live(id)
	})
}

// Close releases everything. Running executions go on under their supervisors.
func (d *Daemon) Close() error {
	if d.stopDiskTasks != nil {
		d.stopDiskTasks()
		d.diskTasks.Wait()
	}
	errs := []error{d.closeTransfers()}
	if d.leases != nil {
		d.leases.Close()
	}
	if d.engine != nil {
		d.engine.Stop()
	}
	if d.instances != nil {
		d.instances.Close()
		d.stopServices()
	}
	if d.environments != nil {
		d.environments.Close()
	}
	if d.engine != nil {
		d.engine.Close()
	}
	if d.imageStore != nil {
		d.imageStore.Close()
	}
	d.tracer.Close()
	if d.workers != nil {
		d.workers.Close()
	}
	if d.prefixes != nil {
		d.prefixes.Close()
	}
	errs = append(errs, d.closeHost())
	if d.cache != nil {
		errs = append(errs, d.cache.Close())
	}
	if d.damage != nil {
		d.damage.Close()
	}
	if d.keeper != nil {
		d.keeper.Close()
	}
	if d.journal != nil {
		errs = append(errs, d.journal.Close())
	}
	if d.store != nil {
		errs = append(errs, d.store.Close())
	}
	return errors.Join(append(errs, d.lock.Close())...)
}

// Package rpc serves a runner's calls: it checks what came, finds the agent's
// workspace or execution and shapes the answer.
package rpc

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"strconv"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"
	"golang.org/x/sys/unix"

	"skerry.internal/cas"
	"skerry.internal/envmgr"
	"skerry.internal/internal/telemetry/panics"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
	"skerry.internal/proto/wire"
	keeper "skerry.internal/runnerd/artifacts"
	"skerry.internal/runnerd/devices"
	"skerry.internal/runnerd/environments"
	"skerry.internal/runnerd/execution"
	"skerry.internal/runnerd/internal/cluster/allocation"
	"skerry.internal/runnerd/internal/device/chipmemory"
	"skerry.internal/runnerd/internal/disk/damage"
	"skerry.internal/runnerd/internal/disk/diskuse"
	"skerry.internal/runnerd/internal/exec/rankcopy"
	"skerry.internal/runnerd/internal/files/erase"
	"skerry.internal/runnerd/internal/files/move"
	"skerry.internal/runnerd/internal/files/recipe"
	"skerry.internal/runnerd/internal/files/replay"
	"skerry.internal/runnerd/internal/host/health"
	"skerry.internal/runnerd/internal/image/imagestore"
	"skerry.internal/runnerd/internal/instance/instances"
	"skerry.internal/runnerd/internal/tools/skillsets"
	"skerry.internal/runnerd/internal/tools/toolhost"
	"skerry.internal/runnerd/journal"
	"skerry.internal/runnerd/outputs"
	"skerry.internal/runnerd/transfer"
	"skerry.internal/runnerd/workspace"
)

// Config of the services.
type Config struct {
	Name    string
	Version string
	Labels  map[string]string
	Slots   int
	Tier    string
	// TierAtLeast says whether the runner's tier is at least the named one.
	TierAtLeast func(string) bool
	Networks    Networks
	// Volumes are the host directories that commands can request.
	Volumes []*skerryv1.Volume
	// Owner returns the host user and group for a workspace of a project. It may be nil.
	Owner func(project string, w *workspace.Workspace) (uid, gid int)
	// ResolveImage returns the full name of an allowed image. Nil allows none.
	ResolveImage func(name string) (string, error)
	// DefaultTimeout and MaxTimeout bound an execution's wall-clock time.
	DefaultTimeout, MaxTimeout time.Duration
	// MaxGrace limits the option grace.
	MaxGrace time.Duration
	// MaxResources is the most that one execution may request.
	MaxResources execution.Resources
	// ForwardIdle is how long a forwarded connection may carry nothing.
	ForwardIdle time.Duration
	// MaxRequestBytes bounds one message.
	MaxRequestBytes int
	// Transfers does what TransferControlService is asked.
	Transfers *transfer.Manager
	// Images serves ImageService. It may be nil.
	Images *imagestore.Store
	// Instances may be nil, and otherwise needs Images.
	Instances *instances.Manager
	// Backend makes the sandboxes.
	Backend string
	// Damage reports damage in the store. It may be nil.
	Damage *damage.Monitor
	// Environments does what EnvironmentService is asked, with the files that Wheels
	// keeps; nil: the runner has none.
	Environments *envmgr.Service
	Wheels       *environments.Wheels
	// Devices are the runner's accelerators; nil: it has none.
	Devices *devices.Devices
	// Workloads are what its operator allows to run on them; nil: nothing.
	Workloads *devices.Workloads
	// Data is a directory on the disk that the runner's data lies on.
	Data string
	// Workers runs tool workers. It may be nil.
	Workers *toolhost.Host
	// ToolServices are the configured keys under tools.
	ToolServices []string
	// Outputs keeps long results of tools.
	Outputs *outputs.Store
	// Attached is called when a coordinator has told the runner its number, and the
	// clusters whose state its own goes on with.
	Attached func(ctx context.Context, cluster string, number uint32, former ...string) error
	// Watched is called when a coordinator begins to watch the runner: from now
	// on it routes calls here.
	Watched func()
	// Collect requests a garbage collection. It may be nil.
	Collect func(release func())
	// Refresh asks for the runner's next certificate; it does not block.
	Refresh func()
	// Coordinators is told the endpoints of all coordinators when they change.
	Coordinators func([]string)
	// Instance names this daemon in the error that a duplicate of it gets.
	Instance string
	// Suspect reports whether the journal is new or a copy that no coordinator has
	// accepted yet. It may be nil.
	Suspect func() bool
	// LaunchProblem returns why commands cannot start, or "". It may be nil.
	LaunchProblem func() string
	// OwnDrain returns the drain that the runner has started itself, or nil. It may be nil.
	OwnDrain func() *skerryv1.RunnerDrain
	// StorageOnly makes the runner hold executions for pilots.
	StorageOnly bool
	// Scheduling has the configured part of the runner's report to the scheduler. With it, the
	// runner also holds commands that wait in the leader's queue. It may be nil, and else needs Allocation.
	Scheduling *skerryv1.SchedulingReport
	// SettingsReport returns the settings that commands can observe, as they were at most maxAge ago. Without it, no settings travel.
	SettingsReport func(maxAge time.Duration) *skerryv1.SettingsReport
	// HostOwner returns the user of an agent's commands on a root daemon. SettingsReport needs it.
	HostOwner func(ctx context.Context, agent, project string) (*skerryv1.HostOwner, error)
	// Allocation is the time that the runner has. It may be nil, and else needs Journal.
	Allocation *allocation.Clock
	Journal    *journal.Journal
	// Copies has the files of ranks. Without it, the runner takes no part in gangs.
	Copies *rankcopy.Copies
	// Storage serves StorageService. It may be nil.
	Storage *diskuse.Service
	// Report serves DaemonControlService. It may be nil.
	Report func(context.Context, *skerryv1.ReportDaemonRequest) *skerryv1.ReportDaemonResponse
}

// Services implements the runner's side of the API. It gives each service what that uses.
type Services struct {
	cfg        Config
	reloaded   atomic.Pointer[Config]
	engine     *execution.Engine
	workspaces *workspace.Manager
	store      *cas.Store
	mover      move.Mover
	log        *slog.Logger
	polled     atomic.Bool // see pilot
}

// New makes the services.
func New(cfg Config, engine *execution.Engine, workspaces *workspace.Manager, store *cas.Store, log *slog.Logger) *Services {
	return &Services{cfg: cfg, engine: engine, workspaces: workspaces, store: store, log: log,
		mover: move.Mover{Store: store, Workspaces: workspaces, Transfers: cfg.Transfers, Engine: engine, Environments: cfg.Environments, Images: cfg.Images, Suspect: cfg.Suspect, Log: log}}
}

// Handler serves all services. It trusts the Skerry headers, so that it must be
// reachable by the coordinator alone: over the connection that the runner dialled.
func (s *Services) Handler() http.Handler {
	mux := http.NewServeMux()
	options := append([]connect.HandlerOption{
		connect.WithInterceptors(errorMapper{s.log, s.engine.Runtime.Disk}),
		connect.WithRecover(s.recovered),
	}, wire.HandlerOptions(s.cfg.MaxRequestBytes)...)
	c, submit, kept := &s.cfg, s.submitter(), keeper.New(s.store, s.workspaces)
	envCalls := environmentCalls{c.Name, c.Environments, c.Wheels, s.workspaces, c.Instances}
	commands := executions{c.Name, s.current, submit, s.engine, s.workspaces}
	jobs := npuCalls{c.Name, c.Devices, c.Workloads, s.current, submit, s.engine, s.workspaces}
	mux.Handle(forAgents(skerryv1connect.NewExecutionServiceHandler(commands, options...)))
	mux.Handle(skerryv1connect.NewFileServiceHandler(files{s.workspaces, submit.skillSets, s.engine.Queries, c.Copies, c.Environments}, options...))
	mux.Handle(forAgents(skerryv1connect.NewOutputServiceHandler(outputCalls{c.Outputs, s.engine.Queries, s.engine.Logs, s.engine.NewID}, options...)))
	mux.Handle(skerryv1connect.NewWorkspaceServiceHandler(workspaces{workspaces: s.workspaces, store: s.store, status: s.status}, options...))
	mux.Handle(skerryv1connect.NewRunnerControlServiceHandler(s.control(), options...))
	mux.Handle(skerryv1connect.NewUsageControlServiceHandler(usageCalls{c.Devices, s.engine.Queries, c.Instances, c.StorageOnly}, options...))
	mux.Handle(skerryv1connect.NewTransferControlServiceHandler(transfers{c.Name, c.Transfers, s.mover, envCalls, s.workspaces, s.status, &s.polled}, options...))
	mux.Handle(skerryv1connect.NewStoreControlServiceHandler(s.mover, options...))
	mux.Handle(skerryv1connect.NewReclaimControlServiceHandler(erase.Eraser{Mover: s.mover, Outputs: c.Outputs, Images: c.Images, Instances: c.Instances, Workers: c.Workers, Copies: c.Copies, Collect: c.Collect}, options...))
	mux.Handle(skerryv1connect.NewArtifactControlServiceHandler(artifacts{c.Name, kept, s.store, c.Transfers, s.workspaces, s.log}, options...))
	recipes := recipe.Keeper{Store: s.store, Workspaces: s.workspaces, Executions: s.engine.Queries, Environments: c.Environments, Images: c.Images, Borrow: c.Transfers.Borrow}
	mux.Handle(skerryv1connect.NewRecipeControlServiceHandler(recipes, options...))
	mux.Handle(skerryv1connect.NewRerunControlServiceHandler(recipes, options...))
	mux.Handle(skerryv1connect.NewReplayControlServiceHandler(replay.Service{Store: s.store, Workspaces: s.workspaces, Borrow: c.Transfers.Borrow, Lease: lease}, options...))
	mux.Handle(skerryv1connect.NewSkillControlServiceHandler(&skills{kept, s.store, c.Transfers, submit.skillSets, c.Journal, s.engine.Queries}, options...))
	mux.Handle(forAgents(skerryv1connect.NewInstanceServiceHandler(instanceCalls{submitter: submit, workspaces: s.workspaces}, options...)))
	mux.Handle(forAgents(skerryv1connect.NewInstanceFileServiceHandler(instanceFiles{submitter: submit}, options...)))
	mux.Handle(forAgents(skerryv1connect.NewInstanceSearchServiceHandler(instanceFiles{submitter: submit}, options...)))
	mux.Handle(forAgents(skerryv1connect.NewNamedVolumeServiceHandler(namedVolumes{c.Instances}, options...)))
	mux.Handle(skerryv1connect.NewRunnerHistoryServiceHandler(instanceHistory{c.Instances}, options...))
	if c.Images != nil {
		s.handleImages(mux, instanceCalls{submitter: submit, workspaces: s.workspaces}, options)
	}
	if c.Instances != nil {
		mux.Handle(forAgents(skerryv1connect.NewHostPortServiceHandler(hostPortCalls{submit, c.Instances.HostPorts}, options...)))
	}
	if c.Damage != nil {
		mux.Handle(skerryv1connect.NewRepairControlServiceHandler(damage.Service{Monitor: c.Damage, Transfers: c.Transfers}, options...))
	}
	if c.Allocation != nil {
		mux.Handle(skerryv1connect.NewPilotControlServiceHandler(pilot{c.Allocation, s.engine.Held, s.engine.Done(), c.Journal, s.engine.Runtime.Disk, &s.polled, s.log}, options...))
	}
	if c.StorageOnly || c.Scheduling != nil {
		mux.Handle(skerryv1connect.NewHoldControlServiceHandler(held{c.Name, submit, s.engine.Queries, s.engine.Held, c.Journal, jobs}, options...))
	}
	if c.Storage != nil {
		storage := *c.Storage
		storage.Workspace = func(ctx context.Context, h http.Header) (*workspace.Workspace, error) {
			return committedOf(ctx, s.workspaces, h)
		}
		mux.Handle(skerryv1connect.NewStorageServiceHandler(storage, options...))
		mux.Handle(skerryv1connect.NewHomeSpaceServiceHandler(diskuse.Home{Guard: storage.Guard}, options...))
	}
	if c.Report != nil {
		mux.Handle(skerryv1connect.NewDaemonControlServiceHandler(daemonCalls(c.Report), options...))
	}
	if c.Environments != nil {
		mux.Handle(forAgents(skerryv1connect.NewEnvironmentServiceHandler(envCalls, options...)))
	}
	mux.Handle(forAgents(skerryv1connect.NewNPUServiceHandler(jobs, options...)))
	mux.Handle(forAgents(skerryv1connect.NewHeldJobServiceHandler(heldJobs{jobs}, options...)))
	if c.Copies != nil {
		mux.Handle(skerryv1connect.NewGangControlServiceHandler(gangCalls{s.engine.Gangs, c.Copies, c.Transfers, commands, jobs}, options...))
	}
	if path := skerryv1connect.ToolServiceCallWorkerProcedure; c.Workers != nil {
		mux.Handle(path, connect.NewUnaryHandler(path, workerCalls{c.Workers, s.workspaces}.callWorker, options...))
	}
	mux.Handle(c.Transfers.PeerHandler(func(r *http.Request) string { return r.Header.Get(skerryv1.HeaderReceiver) }))
	return byFamily(mux)
}

func (s *Services) handleImages(mux *http.ServeMux, instances instanceCalls, options []connect.HandlerOption) {
	c := &s.cfg
	calls := imageCalls{c.Name, c.Images, c.Transfers}
	mux.Handle(forAgents(skerryv1connect.NewImageServiceHandler(calls, options...)))
	mux.Handle(forAgents(skerryv1connect.NewBuildServiceHandler(buildCalls{c.Name, c.Images.Builds, s.engine.NewID}, options...)))
	mux.Handle(forAgents(skerryv1connect.NewContentServiceHandler(contentCalls{instances.submitter, c.Images}, options...)))
	mux.Handle(skerryv1connect.NewImageControlServiceHandler(calls, options...))
	mux.Handle(skerryv1connect.NewImageSupplyServiceHandler(imageSupply{calls, imagestore.Inventory{Store: c.Images}}, options...))
	mux.Handle(skerryv1connect.NewImageLoanServiceHandler(imageLoans{c.Images}, options...))
	if c.Instances != nil {
		control := instanceControl{instances, calls, c.StorageOnly}
		mux.Handle(skerryv1connect.NewInstanceControlServiceHandler(control, options...))
		mux.Handle(skerryv1connect.NewVolumeMoveServiceHandler(control, options...))
	}
}

func (s *Services) submitter() *submitter {
	c := &s.cfg
	return &submitter{name: c.Name, tier: c.Tier, tierAtLeast: c.TierAtLeast, resolveImage: c.ResolveImage, owner: c.Owner, current: s.current,
		skillSets: skillsets.In(c.Data), environments: c.Environments, devices: c.Devices, allocation: c.Allocation, engine: s.engine,
		instances: c.Instances, images: c.Images, backend: c.Backend, settingsReport: s.settingsReport, hostOwner: c.HostOwner}
}

func (s *Services) control() control {
	c := &s.cfg
	return control{instance: c.Instance, attached: c.Attached, watched: c.Watched, refresh: c.Refresh, coordinators: c.Coordinators,
		engine: s.engine, journal: c.Journal, workspaces: s.workspaces, status: s.status, log: s.log,
		runner: &skerryv1.Runner{Name: c.Name, State: skerryv1.RunnerUp, Tier: c.Tier, Labels: c.Labels, StorageOnly: c.StorageOnly, Version: c.Version, Slots: uint32(c.Slots)},
		inventory: inventory{dataDisk{s.store, c.Data}, s.engine, c.Environments, c.Devices, c.Workers, c.ToolServices, c.Damage, c.LaunchProblem, c.OwnDrain, s.current, &s.polled, s.submitter(),
			scheduling{c.Scheduling, c.Devices, c.Workloads, s.current, s.settingsReport, &chipmemory.Memory{Journal: c.Journal}}}}
}

func (s *Services) status(w *workspace.Workspace) *skerryv1.Workspace {
	status := s.mover.Status(context.Background(), w)
	status.Runner = s.cfg.Name
	return status
}

func (s *Services) recovered(_ context.Context, spec connect.Spec, _ http.Header, cause any) error {
	panics.Report(s.log, spec.Procedure, cause)
	return problem.Connect(problem.New(connect.CodeInternal, problem.Internal, "see the runner's log", "internal error"))
}

// requireAgent refuses a call that names no agent. The coordinator has authenticated it.
func requireAgent(h http.Header) error {
	if h.Get(skerryv1.HeaderAgent) == "" {
		return problem.New(connect.CodeUnauthenticated, problem.Unauthenticated, "call through a coordinator", "no agent in the call")
	}
	return nil
}

// forAgents applies requireAgent to every call of a service.
func forAgents(path string, service http.Handler) (string, http.Handler) {
	refusals := connect.NewErrorWriter()
	return path, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := requireAgent(r.Header); err != nil {
			_ = refusals.Write(w, r, problem.Connect(err)) // the caller may have left
			return
		}
		service.ServeHTTP(w, r)
	})
}

// workspaceOf opens the workspace that the coordinator routed the call to.
func workspaceOf(ctx context.Context, m *workspace.Manager, h http.Header) (*workspace.Workspace, error) {
	return routedTo(ctx, h, m.Get)
}

// committedOf is workspaceOf for a call that reads only snapshots.
func committedOf(ctx context.Context, m *workspace.Manager, h http.Header) (*workspace.Workspace, error) {
	return routedTo(ctx, h, m.Committed)
}

func routedTo(ctx context.Context, h http.Header, open func(ctx context.Context, id, agent string, epoch uint64) (*workspace.Workspace, error)) (*workspace.Workspace, error) {
	if err := requireAgent(h); err != nil {
		return nil, err
	}
	if j := joinerOf(ctx); j != nil {
		return j.copy, nil
	}
	if _, err := ids.Parse(ids.Branch, h.Get(skerryv1.HeaderWorkspace)); err == nil {
		return nil, problem.Invalid("workspace.branch", "list, search, read or download its files, without live", "has only the final files of a rank")
	}
	epoch, err := strconv.ParseUint(h.Get(skerryv1.HeaderEpoch), 10, 64)
	if err != nil || epoch == 0 {
		return nil, problem.New(connect.CodeInvalidArgument, problem.InvalidArgument, "call through a coordinator", "no epoch in the call")
	}
	w, err := open(ctx, h.Get(skerryv1.HeaderWorkspace), h.Get(skerryv1.HeaderAgent), epoch)
	if err != nil {
		return nil, err
	}
	return w, followHomeLimits(ctx, h, w)
}

// errorMapper turns domain errors into wire errors, and logs those that are
// nobody's mistake.
type errorMapper struct {
	log  *slog.Logger
	disk *health.Disk
}

func (m errorMapper) mapped(ctx context.Context, err error, procedure string) error {
	if err == nil {
		return nil
	}
	out := problem.Connect(damaged(noRoom(environmentProblem(err))))
	if code := connect.CodeOf(out); code == connect.CodeInternal || code == connect.CodeUnknown || code == connect.CodeDataLoss {
		m.log.Error("call failed", "procedure", procedure, "err", err)
		if refusal := m.disk.Check(ctx); refusal != nil {
			return problem.Connect(refusal)
		}
	}
	return out
}

// damaged types the error of a damaged object.
func damaged(err error) error {
	var typed *problem.Error
	if !errors.Is(err, cas.ErrCorrupt) || errors.As(err, &typed) {
		return err
	}
	return problem.New(connect.CodeDataLoss, problem.StoreFailed, "repeat the call in a few seconds: it is repaired automatically if a good copy exists; else ask an admin (the workspace list shows the damage)",
		"the runner's store has a damaged object").Because(err)
}

// noRoom types the error of a full disk, which any call that changes something
// can meet (I10).
func noRoom(err error) error {
	var typed *problem.Error
	full := errors.Is(err, journal.ErrFull) || errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT)
	if !full || errors.As(err, &typed) {
		return err
	}
	e := problem.Limit("", "disk space of the runner", "free space on the runner, then try again").Retry().Because(err)
	e.Message = "the runner's disk is full"
	return e
}

// WrapUnary implements connect.Interceptor.
func (m errorMapper) WrapUnary(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
		res, err := next(ctx, req)
		return res, m.mapped(ctx, err, req.Spec().Procedure)
	}
}

// WrapStreamingClient implements connect.Interceptor.
func (m errorMapper) WrapStreamingClient(next connect.StreamingClientFunc) connect.StreamingClientFunc {
	return next
}

// WrapStreamingHandler implements connect.Interceptor.
func (m errorMapper) WrapStreamingHandler(next connect.StreamingHandlerFunc) connect.StreamingHandlerFunc {
	return func(ctx context.Context, conn connect.StreamingHandlerConn) error {
		return m.mapped(ctx, next(ctx, conn), conn.Spec().Procedure)
	}
}

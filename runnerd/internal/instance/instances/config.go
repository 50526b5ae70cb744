package instances

import (
	"context"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/internal/linux/layer"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/runnerd/internal/exec/supervised"
	"skerry.internal/runnerd/internal/host/binds"
	"skerry.internal/runnerd/internal/host/health"
	"skerry.internal/runnerd/internal/host/hostmemory"
	"skerry.internal/runnerd/internal/instance/hostports"
	"skerry.internal/runnerd/internal/instance/instancecmd"
	"skerry.internal/runnerd/internal/instance/instancestate"
	"skerry.internal/runnerd/internal/instance/layeruse"
	"skerry.internal/runnerd/internal/instance/profilespec"
	"skerry.internal/runnerd/internal/instance/volumes"
	"skerry.internal/runnerd/upkeep"
	"skerry.internal/runnerd/workspace"
	"skerry.internal/sandbox/supervisor"
)

// Limits are the operator's. Zero means unlimited, except for Max.
type Limits struct {
	// Max counts the instances that are not stopped. Reserve is the part of it that a family with many leaves free.
	Max, Reserve int
	// LimitedBy names what sets Max.
	LimitedBy string
	// MemoryPercent is the part of the memory up to which instances start.
	MemoryPercent int
	// Bytes and Entries limit a writable layer.
	Bytes, Entries int64
	KeepStopped    time.Duration
	// Hold is the timeout of an instance that is held paused.
	Hold time.Duration
}

// Config has what a Manager uses. The caller closes these after it.
type Config struct {
	Dir, Shim string
	// VolumeDir has the named volumes.
	VolumeDir string
	Limits    func() Limits

	// These are shared with the engine; see live.Runtime.
	Open       context.Context //nolint:containedctx // a lifetime
	Executions *live.Set
	IDs        *live.IDSource
	Workspaces *workspace.Manager
	Admit      func(ctx context.Context, w *workspace.Workspace, agent string) error

	Records  Records
	Journal  instancecmd.Journal
	Images   Images
	Launcher Launcher
	Roots    Roots
	Volumes  volumes.Dirs
	Disk     layeruse.Disk
	Memory   Memory
	// Tier and Cgroups are those of the runner's sandboxes.
	Tier    string
	Cgroups profilespec.Cgroups
	// Kills may be nil.
	Kills *hostmemory.Kills
	// Cutoff returns when a pilot stops all work, or nil.
	Cutoff func() *timestamppb.Timestamp
	// Health is that of the disk. HostFails probes whether no sandbox can start. Both may be nil.
	Health    *health.Disk
	HostFails func(context.Context) bool
	// Chips is nil on a host without devices.
	Chips live.Leases
	// NewSandbox returns that of an instance's next run. It does not block.
	NewSandbox func(*Instance) Sandbox

	// ChangedDirs is that of the store, whose cache keys are the workspaces' ids.
	ChangedDirs func(workspace string) (dirs map[string]map[string]uint64, known bool)
	// Space returns the limits of the disk and the store.
	Space func(context.Context) ([]upkeep.Limit, error)
	// AgentUID returns an agent's host user, or -1 if the daemon is not root.
	AgentUID func(ctx context.Context, agent string) (int, error)
	Log      *slog.Logger
	Metrics  prometheus.Registerer
}

// Memory is hostmemory.Gauge.
type Memory interface {
	Room() (total, free int64)
	Sizes(inits []int) map[int]int64
	HostKills() int64
	HostFree() int64
}

// Records is journal.Instances.
type Records interface {
	Put(ctx context.Context, id string, body []byte) error
	Delete(ctx context.Context, id string) error
	All(ctx context.Context) ([][]byte, error)
}

// Images is a part of imagestore.Store.
type Images interface {
	AdmitImage(ctx context.Context, agent string) error
	Commit(ctx context.Context, agent, parentID string, root layer.Root, name string, config *skerryv1.ImageConfig) (*skerryv1.Image, error)
	CommitPartial(ctx context.Context, agent, parentID string, root layer.Root, config *skerryv1.ImageConfig) (*skerryv1.StoredImage, error)
	Finish(ctx context.Context, id string) error
	Hide(ctx context.Context, agent, id, holder string) (*skerryv1.StoredImage, error)
	Release(holder string)
	Host(ctx context.Context) (layer.Host, error)
	StoredBytes() map[string]uint64
	WaitingFor(image string) string
}

// Launcher is a part of launch.Launcher.
type Launcher interface {
	ProxyOnly() string
	BeginLease(ctx context.Context, agent string, queued time.Time, l live.Launch) error
	WaitingFor(lease string) string
	CheckBinds(context.Context, binds.Request) error
	UpdateNetwork(id string, l live.Launch) error
	SetLimits(in supervisor.Instance, to *skerryv1.InstanceLimits, memory int64) error
	Relink(ctx context.Context, id string, l live.Launch, in supervisor.Instance) error
}

// Roots makes the writable roots. A first run calls Plan and Create, and a later one Reopen.
// The instance's id holds its image from Plan or Recover on.
type Roots interface {
	// Plan pulls the image, and describes a layer in dir. w may be nil.
	Plan(ctx context.Context, r *instancestate.Record, w *workspace.Workspace, dir string) (instancestate.Planned, error)
	// Create returns the size of a copied image.
	Create(context.Context, *instancestate.Record) (instancestate.Size, error)
	Reopen(context.Context, *instancestate.Record) (layer.Root, error)
	// Recover reports whether the root of an earlier daemon's instance exists.
	Recover(context.Context, *instancestate.Record) bool
	// Lost returns the zero value unless the host has deleted files of a root that was mounted at a time.
	Lost(ctx context.Context, r *instancestate.Record, since time.Time) instancestate.Fault
	// Remove deletes an instance's directory. root is the zero value if no record describes it.
	Remove(ctx context.Context, dir string, root layer.Root) error
}

// Lifecycle has the steps of one run's supervisor: Start or Attach, AwaitStart, Wait and Release.
type Lifecycle interface {
	// Start calls record immediately before the supervisor exists, and fails if that does.
	Start(ctx context.Context, checkUser bool, record func() error) error
	// Attach returns a verdict unless the supervisor runs. Start may follow if it never started.
	Attach(context.Context) (supervisor.State, supervisor.Exit)
	AwaitStart(context.Context) error
	// Wait returns false if ctx ends first.
	Wait(context.Context) (supervisor.Exit, bool)
	// Release also follows a Start that failed or was never called.
	Release()
}

// Control has the requests to a supervisor. They return supervisor.ErrNotRunning if there is none.
type Control interface {
	// Stop also applies to a supervisor that starts later.
	Stop(context.Context, supervised.Stop)
	Pause(context.Context) error
	Resume(context.Context) error
	Renew(context.Context, time.Duration) error
}

// Sandbox is the supervised sandbox of one run.
type Sandbox interface {
	Lifecycle
	Control
	// Handle is valid once the sandbox accepts commands.
	Handle() supervisor.Instance
	// HostPorts is valid at the same time.
	HostPorts() hostports.Supervisor
	// Init returns the host's pid of its init, or 0.
	Init(context.Context) int
}

package launch

import (
	"log/slog"
	"time"

	"skerry.internal/internal/linux/sandboxnet"
	"skerry.internal/runnerd/devices"
	"skerry.internal/runnerd/environments"
	"skerry.internal/runnerd/internal/device/leases"
	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/runnerd/internal/host/binds"
	"skerry.internal/runnerd/internal/image/images"
	"skerry.internal/runnerd/internal/image/imagestore"
	"skerry.internal/sandbox"
	"skerry.internal/sandbox/egress"
	"skerry.internal/sandbox/supervisor"
)

// Config has what the hooks manage. The caller closes these after the Launcher.
type Config struct {
	DataDir, Shim string
	// ToolProgram returns the path of runnerd-tools, or "" if it is not installed.
	ToolProgram  func() string
	ExecutionDir func(id string) string
	Settings     func() Settings
	// Content returns the digests of the settings that a visitor's home must share.
	Content func() map[string]string
	// Prefixes is called only during a launch, because prefixes need the engine.
	Prefixes func() *environments.Prefixes
	// BuildLimits has the CPUs and memory of a build step.
	BuildLimits sandbox.Limits
	Accounts    Accounts
	Binds       *binds.Resolver
	Host        *sandbox.Host
	CPUs        *sandbox.Processors
	Images      *images.Allowlist // for containerd
	ImageStore  *imagestore.Store // for bubblewrap
	Gateway     *egress.Gateway
	Devices     *devices.Devices // nil if the host has none
	Leases      *leases.Server
	Log         *slog.Logger
	// Peers returns the members of an instance's group, itself included. It is called for each DNS query.
	Peers func(instance string) []sandboxnet.Peer
}

// Settings are what a reload can change. A launch reads them once.
type Settings struct {
	// HostFallback adds the policy netfallback.Host to Networks.
	HostFallback bool
	Base         sandbox.Policy
	Grace        time.Duration
	Log          supervisor.LogLimits
	Binds        binds.Settings
	// MaxTmpfs limits each tmpfs that an instance requests, in bytes, unless it is 0.
	MaxTmpfs uint64
	// Networks and Volumes are indexed by name.
	Networks map[string]Network
	Volumes  map[string]Volume
}

// with returns the settings of a launch that has brought those of its home runner. home may be nil.
func (s Settings) with(home *live.Settings) Settings {
	if home == nil {
		return s
	}
	s.Grace = home.Grace
	s.Log = supervisor.LogLimits{HeadBytes: home.LogHead, TailBytes: home.LogTail}
	s.Base.Limits = sandbox.Limits{CPUs: home.CPUs, MemoryBytes: home.Memory, MaxProcs: home.Processes, NoFile: uint64(home.OpenFiles), FileSize: uint64(home.FileBytes)}
	s.Base.ThreadsHint = home.ThreadsHint
	s.Base.TmpBytes = home.TmpBytes
	s.Base.ShmBytes = home.ShmBytes
	return s
}

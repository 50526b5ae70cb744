package runnerd

import (
	"errors"
	"fmt"
	"math"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"time"

	"skerry.internal/cas"
	"skerry.internal/config"
	"skerry.internal/internal/base/envproxy"
	"skerry.internal/internal/base/lazyre"
	"skerry.internal/runnerd/upkeep"
)

// EnvPrefix is the prefix of environment variables that override Config.
const EnvPrefix = "SKERRY_RUNNERD_"

// Config is /etc/skerry/runnerd.yaml. Every key can be overridden by an
// environment variable SKERRY_RUNNERD_<KEY> and by a flag.
type Config struct {
	// Directory for the journal, store, workspaces and executions. It must be on a local file system, except with storage_only.
	DataDir string `yaml:"data_dir"`
	// Name of the runner. It must match the subject of its token.
	Name string `yaml:"name"`
	// Labels that placement selectors match.
	Labels map[string]string `yaml:"labels"`
	// Store workspaces, artifacts and the executions of pools, and execute nothing. The host needs no sandbox.
	StorageOnly bool  `yaml:"storage_only"`
	Pilot       Pilot `yaml:"pilot"`
	// Coordinator URLs, tried in turn. At least one is required.
	Coordinators []string `yaml:"coordinators"`
	// JSON list of further coordinator URLs, which is read before each reconnection. It lets a runner follow a coordinator to another host.
	CoordinatorsFile string `yaml:"coordinators_file"`
	// File with a join token, which the runner exchanges for a certificate; the file can then be deleted. With a join token or
	// certificate, coordinators must use https and token_file is ignored.
	JoinTokenFile string `yaml:"join_token_file"`
	// File with the runner token.
	TokenFile string `yaml:"token_file"`
	// URL of an HTTP proxy for reaching coordinators. Empty follows HTTPS_PROXY and NO_PROXY; "none" connects directly.
	Proxy string `yaml:"proxy"`
	TLS   TLS    `yaml:"tls"`
	// Address (host:port) of /metrics, /healthz and /readyz. Empty disables it.
	MetricsListen string         `yaml:"metrics_listen"`
	Tracing       config.Tracing `yaml:"tracing"`
	Log           config.Log     `yaml:"log"`
	// Maximum number of concurrent executions. 0 means four per CPU, but at least 8, with resources.lend_slots.
	Slots int `yaml:"slots"`
	// Wall-clock limit of an execution that sets none.
	DefaultTimeout config.Duration `yaml:"default_timeout"`
	// Longest wall-clock limit that an execution may request.
	MaxTimeout config.Duration `yaml:"max_timeout"`
	// Time between SIGTERM and SIGKILL for an execution that sets none.
	Grace config.Duration `yaml:"grace"`
	// Longest grace that an execution may request. It keeps its devices for that time. With 0, none may request one.
	MaxGrace  config.Duration `yaml:"max_grace"`
	AgentUIDs UIDs            `yaml:"agent_uids"`
	Limits    Limits          `yaml:"limits"`
	Resources Resources       `yaml:"resources"`
	Store     Store           `yaml:"store"`
	REAPI     REAPI           `yaml:"reapi"`
	Network   Network         `yaml:"network"`
	Tools     Tools           `yaml:"tools"`
	Peer      Peer            `yaml:"peer"`
	Transfers Transfers       `yaml:"transfers"`
	// Let the file API access protected names such as .ssh and .env.
	AllowSecretPaths bool         `yaml:"allow_secret_paths"`
	Sandbox          Sandbox      `yaml:"sandbox"`
	Images           Images       `yaml:"images"`
	Instances        Instances    `yaml:"instances"`
	Environments     Environments `yaml:"environments"`
	NPU              NPU          `yaml:"npu"`
	// Host directories that commands can mount at /data/NAME, by name.
	Volumes map[string]Volume `yaml:"volumes"`
	Binds   Binds             `yaml:"binds"`
	// Host users and groups of projects, by project name. Needs a root daemon.
	Projects map[string]Project `yaml:"projects"`
	// How long to keep the output of a finished execution.
	KeepLogs config.Duration `yaml:"keep_logs"`
	// Maximum number of finished executions whose output is kept.
	KeepExecutions int `yaml:"keep_executions"`
	// Time after which an idle port-forward connection is closed.
	ForwardIdle config.Duration `yaml:"forward_idle"`
}

// TLS says whom to trust.
type TLS struct {
	// PEM file of CAs to trust for coordinators. Empty means the system's CAs.
	CAFile string `yaml:"ca_file"`
}

// UIDs is a range of uids that nothing else on the host uses.
type UIDs struct {
	// First host UID for agents when the daemon runs as root. Nothing else on the host may use the range.
	First uint32 `yaml:"first"`
	// Number of UIDs in the range. The cluster assigns those of the upper half, so give all runners the same range.
	Count uint32 `yaml:"count"`
}

// Limits of one execution and of what agents may store. 0 means no limit, but
// for queues, uploads and what each execution has a limit of at any rate: there
// 0 of processes, open_files, tmp_bytes and shm_bytes is the default.
type Limits struct {
	// Default memory limit per execution, enforced by cgroups, or without them by measuring. With 0,
	// only resources.memory applies.
	Memory config.Bytes `yaml:"memory"`
	// Maximum number of processes and threads per execution or instance. 0 means 128 for each CPU of the host, and at least 4096.
	Processes uint64 `yaml:"processes"`
	// Default CPU quota per execution, enforced by cgroups. Programs see this many CPUs, rounded up. 0 means unlimited.
	CPUs float64 `yaml:"cpus"`
	// Value of OMP_NUM_THREADS and similar variables when cpus is 0, unless the agent sets them. With 0 they are unset, and
	// libraries start one thread per CPU.
	ThreadsHint int `yaml:"threads_hint"`
	// Maximum open files per process (an rlimit). 0 means the default.
	OpenFiles uint64 `yaml:"open_files"`
	// Maximum size of a file (an rlimit), including holes, which snapshots read. 0 means unlimited.
	FileBytes config.Bytes `yaml:"file_bytes"`
	// Size of each sandbox's in-memory /tmp. 0 means the default.
	TmpBytes config.Bytes `yaml:"tmp_bytes"`
	// Size of each sandbox's in-memory /dev/shm. 0 means the default.
	ShmBytes config.Bytes `yaml:"shm_bytes"`
	// How much of the beginning of an execution's output is kept.
	LogHead config.Bytes `yaml:"log_head"`
	// How much of the end of an execution's output is kept.
	LogTail config.Bytes `yaml:"log_tail"`
	// Maximum number of writers waiting for one workspace.
	WorkspaceQueue int `yaml:"workspace_queue"`
	// Maximum size of a written or uploaded file.
	UploadBytes config.Bytes `yaml:"upload_bytes"`
	// Size quota per workspace, checked while a command runs and at each commit. A command that exceeds it ends as quota_exceeded.
	// Its files are kept, and writes are refused until space is freed. 0 means unlimited.
	WorkspaceBytes config.Bytes `yaml:"workspace_bytes"`
	// Quota of files and directories per workspace, enforced like workspace_bytes. 0 means unlimited.
	WorkspaceEntries uint64 `yaml:"workspace_entries"`
	// With auto, the file system also enforces both quotas if it can (ext4 or XFS with prjquota, daemon as root). With off, it
	// never does.
	ProjectQuota string `yaml:"project_quota"`
}

// Store says how the content store is kept in order.
type Store struct {
	// Time between garbage collections. 0 collects only when space is low.
	CollectEvery config.Duration `yaml:"collect_every"`
	// Recent snapshots to keep per workspace, at least 2. 0 keeps all.
	KeepSnapshots int `yaml:"keep_snapshots"`
	// Replaces keep_snapshots when space is low: free space is under 1.5 times min_free, or the store is over 90% of max_bytes or
	// max_objects. The runner then collects garbage immediately, at most once a minute. At least 2.
	MinSnapshots int `yaml:"min_snapshots"`
	// Remove the directory of a workspace that was unused for this long, at least 1s. Its next use restores it from the store. 0 never does.
	DropIdleAfter config.Duration `yaml:"drop_idle_after"`
	// Time between scrubs, which read and verify every record. 0 disables them.
	ScrubEvery config.Duration `yaml:"scrub_every"`
	// Maximum bytes per second that a scrub reads.
	ScrubRate config.Bytes `yaml:"scrub_rate"`
	// Maximum size of the store on disk. 0 means unlimited.
	MaxBytes config.Bytes `yaml:"max_bytes"`
	// Maximum number of objects in the store. 0 means unlimited.
	MaxObjects uint64 `yaml:"max_objects"`
	// New work is refused when the file system of data_dir has less free space than this. Agents that use much of it are refused earlier, and others
	// may then continue down to a quarter of it; see docs/operate/disk-space.md.
	MinFree config.Bytes `yaml:"min_free"`
	// New work is refused when that file system has fewer free inodes than this.
	MinFreeInodes uint64 `yaml:"min_free_inodes"`
	// The percentage of that file system's bytes and inodes that does not count as free. A pod on its node's disk has a default of up to 15.
	MinFreePercent uint64 `yaml:"min_free_percent"`
	// The most space that data_dir may take, including min_free. Beyond it, the runner removes a command's largest new files; see
	// docs/operate/disk-space.md. 0 means unlimited. In a pilot's pod, the default follows limits.ephemeral-storage.
	DiskLimit config.Bytes `yaml:"disk_limit"`
	// How snapshots find changed files: auto (fanotify where permitted, else inotify), inotify, or off (walk the whole workspace).
	ChangeTracking string `yaml:"change_tracking"`
}

// REAPI is the remote cache for build tools; see docs/operate/runners.md#serve-a-build-cache.
type REAPI struct {
	// Address of the Remote Execution API build cache. Empty disables it. Without TLS it must be a loopback address.
	Listen string `yaml:"listen"`
	// File with the token that clients must send.
	TokenFile string `yaml:"token_file"`
	// PEM certificate for TLS.
	CertFile string `yaml:"cert_file"`
	// PEM private key for cert_file.
	KeyFile string `yaml:"key_file"`
	// Maximum size of the cache. The least recently used blobs are evicted.
	MaxBytes config.Bytes `yaml:"max_bytes"`
	// Maximum number of cached blobs.
	MaxBlobs uint64 `yaml:"max_blobs"`
}

// Bounds of limits: the kernel's least quota is a millisecond in a period of a
// tenth of a second, and a program is not loaded into less memory.
const (
	leastCPUs   = 0.01
	mostCPUs    = 1 << 20
	leastMemory = config.Bytes(1 << 20)
)

// Values of Limits.ProjectQuota.
const (
	projectAuto = "auto"
	projectOff  = "off"
)

// DefaultConfig is what holds where the file says nothing.
func DefaultConfig() Config {
	host, _ := os.Hostname()
	return Config{
		DataDir: "/var/lib/skerry/runnerd", Name: host, Labels: map[string]string{}, Log: config.DefaultLog(),
		TokenFile: "/etc/skerry/runnerd.token", MetricsListen: "127.0.0.1:9464",
		DefaultTimeout: config.Duration(time.Hour), MaxTimeout: config.Duration(7 * 24 * time.Hour), Grace: config.Duration(5 * time.Second),
		MaxGrace:  config.Duration(10 * time.Minute),
		AgentUIDs: UIDs{First: 2_000_000_000, Count: 10_000},
		Limits: Limits{OpenFiles: 65536, FileBytes: 64 << 30, TmpBytes: 1 << 30, ShmBytes: 1 << 30, LogHead: 8 << 20, LogTail: 24 << 20,
			WorkspaceQueue: 256, UploadBytes: 64 << 30, WorkspaceBytes: 1 << 40, WorkspaceEntries: 20_000_000, ProjectQuota: projectAuto},
		Store: Store{CollectEvery: config.Duration(time.Hour), KeepSnapshots: 1000, MinSnapshots: 10,
			ScrubEvery: config.Duration(7 * 24 * time.Hour), ScrubRate: 16 << 20, MinFree: 256 << 20, MinFreeInodes: 1000, ChangeTracking: string(cas.TrackingAuto)},
		Network: Network{Default: "none", WithoutNamespaces: withoutRefuse, Policies: map[string]NetworkPolicy{}, UpstreamProxy: UpstreamProxy{NoProxy: []string{}}, DenyAddresses: []netip.Prefix{}, NAT64Prefixes: []netip.Prefix{}},
		REAPI:   REAPI{MaxBytes: 64 << 30, MaxBlobs: 1_000_000},
		Sandbox: defaultSandbox(), Images: defaultImages(), Instances: defaultInstances(), Environments: defaultEnvironments(), NPU: defaultNPU(),
		Volumes: map[string]Volume{}, Projects: map[string]Project{}, Binds: Binds{Trees: []string{}, Hide: []string{}},
		KeepLogs: config.Duration(30 * 24 * time.Hour), KeepExecutions: 20_000,
		ForwardIdle: config.Duration(time.Hour), Transfers: Transfers{MaxRunning: 4}, Resources: Resources{EnforceMemory: true},
		Pilot: Pilot{Handover: config.Duration(time.Minute)},
	}
}

var namePattern = lazyre.New(`^[a-z0-9][a-z0-9._-]{0,62}$`)

// Validate implements config.Validator.
func (c Config) Validate() error {
	if err := c.Tracing.Validate("tracing"); err != nil {
		return err
	}
	switch {
	case !filepath.IsAbs(c.DataDir):
		return &config.FieldError{Field: "data_dir", Problem: "is not an absolute path", Remedy: "give one, such as /var/lib/skerry/runnerd"}
	case !namePattern.MatchString(c.Name):
		return &config.FieldError{Field: "name", Problem: "is not a runner name", Remedy: "use 1 to 63 of a-z 0-9 . _ -, starting with a letter or digit"}
	case c.Slots < 0:
		return &config.FieldError{Field: "slots", Problem: "is negative", Remedy: "use 0 for the default"}
	case c.MaxTimeout <= 0 || c.DefaultTimeout <= 0 || c.DefaultTimeout > c.MaxTimeout:
		return &config.FieldError{Field: "default_timeout", Problem: fmt.Sprintf("is %v, but must be over 0 and at most max_timeout (%v)", c.DefaultTimeout, c.MaxTimeout), Remedy: "set both keys"}
	case c.AgentUIDs.Count > 0 && (c.AgentUIDs.First == 0 || uint64(c.AgentUIDs.First)+uint64(c.AgentUIDs.Count) > 1<<32-2):
		return &config.FieldError{Field: "agent_uids", Problem: "must start above 0 and end below 4294967294", Remedy: "choose a range that nothing else uses"}
	case c.Limits.WorkspaceQueue <= 0:
		return &config.FieldError{Field: "limits.workspace_queue", Problem: "must be over 0", Remedy: "use the default, 256"}
	case c.Limits.CPUs != 0 && !(c.Limits.CPUs >= leastCPUs && c.Limits.CPUs <= mostCPUs): // not a number neither
		return &config.FieldError{Field: "limits.cpus", Problem: fmt.Sprintf("is %v, not 0 or from %v to %v", c.Limits.CPUs, leastCPUs, mostCPUs), Remedy: "use 0 for no limit"}
	case c.Limits.ThreadsHint < 0 || c.Limits.ThreadsHint > mostCPUs:
		return &config.FieldError{Field: "limits.threads_hint", Problem: fmt.Sprintf("is not from 0 to %d", mostCPUs), Remedy: "use 0 for no hint"}
	case c.Limits.Memory > 0 && c.Limits.Memory < leastMemory:
		return &config.FieldError{Field: "limits.memory", Problem: fmt.Sprintf("is %d bytes, less than %v", uint64(c.Limits.Memory), leastMemory), Remedy: fmt.Sprintf("write %dM for megabytes, or 0 for no limit", uint64(c.Limits.Memory))}
	case c.Grace < 0:
		return &config.FieldError{Field: "grace", Problem: "is negative", Remedy: "use the default, 5s"}
	case c.MaxGrace < 0:
		return &config.FieldError{Field: "max_grace", Problem: "is negative", Remedy: "use the default, 10m"}
	case c.Limits.ProjectQuota != projectAuto && c.Limits.ProjectQuota != projectOff:
		return &config.FieldError{Field: "limits.project_quota", Problem: "is neither auto nor off", Remedy: "use the default, auto"}
	case c.Limits.UploadBytes == 0:
		return &config.FieldError{Field: "limits.upload_bytes", Problem: "must be over 0", Remedy: "use the default, 64GiB"}
	case c.Store.KeepSnapshots < 0 || c.Store.KeepSnapshots == 1:
		return &config.FieldError{Field: "store.keep_snapshots", Problem: "must be 0 (all) or at least 2", Remedy: "use the default, 1000"}
	case c.Store.DropIdleAfter != 0 && c.Store.DropIdleAfter.D() < time.Second:
		return &config.FieldError{Field: "store.drop_idle_after", Problem: "must be 0 (never) or at least 1s", Remedy: "use 24h"}
	case c.Store.MinFreePercent > 99:
		return &config.FieldError{Field: "store.min_free_percent", Problem: "must be below 100", Remedy: "use 15, or 0 to turn it off"}
	case c.Store.DiskLimit > 0 && c.Store.DiskLimit/2 < c.Store.MinFree:
		return &config.FieldError{Field: "store.disk_limit", Problem: "must be at least twice store.min_free", Remedy: "lower store.min_free, or raise the limit (in a pod, limits.ephemeral-storage)"}
	case c.Store.MinSnapshots < 2:
		return &config.FieldError{Field: "store.min_snapshots", Problem: "must be at least 2", Remedy: "use the default, 10"}
	case c.Store.CollectEvery < 0 || c.Store.ScrubEvery < 0:
		return &config.FieldError{Field: "store.collect_every", Problem: "store.collect_every and store.scrub_every must not be negative", Remedy: "use 0 to turn one off"}
	case !slices.Contains([]cas.Tracking{"", cas.TrackingAuto, cas.TrackingInotify, cas.TrackingOff}, cas.Tracking(c.Store.ChangeTracking)):
		return &config.FieldError{Field: "store.change_tracking", Problem: "is not auto, inotify or off", Remedy: "use the default, auto"}
	case c.REAPI.Listen != "" && c.REAPI.TokenFile == "":
		return &config.FieldError{Field: "reapi.token_file", Problem: "is needed to serve the remote cache", Remedy: "name a file with a random token, mode 0600"}
	case c.ForwardIdle <= 0:
		return &config.FieldError{Field: "forward_idle", Problem: "must be over 0", Remedy: "use the default, 1h"}
	case c.KeepExecutions <= 0 || c.KeepLogs <= 0:
		return &config.FieldError{Field: "keep_executions", Problem: "keep_executions and keep_logs must be over 0", Remedy: "use the defaults"}
	}
	for field, n := range map[string]uint64{"limits.workspace_entries": c.Limits.WorkspaceEntries, "store.max_objects": c.Store.MaxObjects,
		"limits.processes": c.Limits.Processes, "environments.limits.entries": c.Environments.Limits.Entries, "limits.open_files": c.Limits.OpenFiles, "limits.file_bytes": uint64(c.Limits.FileBytes),
		"store.min_free_inodes": c.Store.MinFreeInodes, "reapi.max_blobs": c.REAPI.MaxBlobs} {
		if n > math.MaxInt64 {
			return &config.FieldError{Field: field, Problem: "is over 9223372036854775807", Remedy: "use 0 for no limit"}
		}
	}
	if err := errors.Join(c.Network.validate(), c.Peer.validate(), c.Transfers.validate(), c.Sandbox.validate(c.AgentUIDs), c.Environments.validate(c.Sandbox), c.NPU.validate(), c.validateVolumes(), c.validateBinds(), c.validateImages(), c.Instances.validate(), c.validateTools()); err != nil {
		return err
	}
	if err := c.Resources.validate(); err != nil {
		return err
	}
	if _, err := c.Pilot.expires(); err != nil {
		return err
	}
	if _, err := c.proxy(); err != nil {
		return err
	}
	return c.Log.Validate("log")
}

// noProxy is the value of Proxy for none.
const noProxy = "none"

// proxy gives the proxy to reach a URL by, nil: none.
func (c Config) proxy() (func(*url.URL) (*url.URL, error), error) {
	switch c.Proxy {
	case "":
		return envproxy.ForURL, nil
	case noProxy:
		return nil, nil
	}
	u, err := url.Parse(c.Proxy)
	if err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Hostname() == "" {
		return nil, &config.FieldError{Field: "proxy", Problem: "is not a URL of an HTTP proxy", Remedy: "write for example http://proxy:3128, or none"}
	}
	return func(*url.URL) (*url.URL, error) { return u, nil }, nil
}

func (c Config) slots() int {
	if c.Slots > 0 {
		return c.Slots
	}
	return max(8, 4*runtime.NumCPU())
}

// executionDir is an execution's directory; "" gives that of all.
func (c Config) executionDir(id string) string { return filepath.Join(c.DataDir, "executions", id) }

// quotaDir is where project quotas are looked for; empty: they are off.
func (c Config) quotaDir() string {
	if c.Limits.ProjectQuota == projectOff {
		return ""
	}
	return c.DataDir
}

func (s Store) upkeep() upkeep.Config {
	if s.KeepSnapshots > 0 {
		s.MinSnapshots = min(s.MinSnapshots, s.KeepSnapshots)
	}
	var within string
	if s.DiskLimit > 0 {
		within += fmt.Sprintf(", within the %d bytes of store.disk_limit", s.DiskLimit)
	}
	if s.MinFreePercent > 0 {
		within += fmt.Sprintf(", besides the %d%% of store.min_free_percent", s.MinFreePercent)
	}
	return upkeep.Config{Within: within, CollectEvery: s.CollectEvery.D(), KeepSnapshots: s.KeepSnapshots, MinSnapshots: s.MinSnapshots,
		ScrubEvery: s.ScrubEvery.D(), ScrubRate: int64(s.ScrubRate), MaxBytes: int64(s.MaxBytes), MaxObjects: int64(s.MaxObjects), MinFree: int64(s.MinFree), MinFreeInodes: int64(s.MinFreeInodes)}
}

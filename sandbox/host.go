package sandbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/hostprobe"
	"skerry.internal/internal/linux/nshold"
	"skerry.internal/sandbox/cgroup"
	"skerry.internal/sandbox/internal/sysfs"
	"skerry.internal/sandbox/seccomp"
	"skerry.internal/sandbox/supervisor"
)

// Config is what Open must be told.
type Config struct {
	// Shim is the path of runnerd-shim.
	Shim string
	// StateDir, which must exist, holds the shared root directories.
	StateDir string
	// Bwrap is bubblewrap's path; empty looks for it in PATH.
	Bwrap string
	// ProbeUID and ProbeGID are who the probes run as if the daemon is root;
	// take an unused one of the agents' range. Zero means 65533.
	ProbeUID uint32
	ProbeGID uint32
	// NoCgroups leaves control groups alone: limits are then rlimits, or measured.
	NoCgroups bool
	// QuotaDir is where workspaces lie; empty: project quotas are not wanted.
	QuotaDir string
	// MountPoints are further targets for Policy.ReadOnly, as MakePlaces makes them.
	MountPoints []string

	// Backend is Bubblewrap, the default, or Containerd.
	Backend    string
	Containerd ContainerdConfig

	// DenyPtrace sets Policy.DenyPtrace for every sandbox.
	DenyPtrace bool
	// NetworkFallback lets sandboxes run on a host that cannot create network namespaces. NetworkNone
	// then denies sockets. The value is the network that the tier names: NetworkNone or NetworkHost.
	NetworkFallback Network

	hostRoot string // for tests; "/", whose /etc and /sys are copied
	sysctls  string // for tests; "/proc/sys"
}

// defaultProbeID is the user next to nobody, which hardly anything uses.
const defaultProbeID = 65533

// Host makes sandboxes on this machine. It is safe for concurrent use.
type Host struct {
	config     Config
	report     Report
	system     System
	places     places
	sysStore   string // see sysfs.OpenStore
	layout     cgroup.Layout
	families   families
	namespaces nshold.Client
	backend    backend // nil where none works
	// processesByRlimit: the kernel counts processes by user name space (since
	// Linux 5.14), so that RLIMIT_NPROC holds for exactly one sandbox.
	processesByRlimit bool
	// userThreads is how many threads the daemon's user can have.
	userThreads uint64
	// sharesNetwork: Config.NetworkFallback applies.
	sharesNetwork bool
}

// Open probes the machine with throwaway sandboxes, which takes a fraction of a
// second. A machine on which no sandbox works is no error here: the report says
// what is missing, and Command refuses. A probe that repeatedly times out or runs out
// of resources is an error, so that a busy host never gets a weaker sandbox.
func Open(ctx context.Context, config Config) (*Host, error) {
	return hostprobe.Run(ctx, func(ctx context.Context) (*Host, error) { return openOnce(ctx, config) })
}

func openOnce(ctx context.Context, config Config) (*Host, error) {
	if !filepath.IsAbs(config.Shim) || !filepath.IsAbs(config.StateDir) {
		return nil, fmt.Errorf("open sandbox: Shim and StateDir must be absolute paths")
	}
	orDefault(&config.ProbeUID, uint32(defaultProbeID))
	orDefault(&config.ProbeGID, config.ProbeUID)
	orDefault(&config.hostRoot, "/")
	orDefault(&config.sysctls, "/proc/sys")
	orDefault(&config.Backend, Bubblewrap)
	h := &Host{config: config, report: Report{Backend: config.Backend}, families: families{byName: map[string]family{}}}
	h.processesByRlimit = kernelAtLeast(5, 14)
	h.userThreads = userThreads(raiseLimit(unix.RLIMIT_NPROC))
	raiseLimit(unix.RLIMIT_MEMLOCK) // RDMA pins memory
	var err error
	if h.system, err = DetectSystem(); err != nil {
		return nil, err
	}
	if h.places.rootfs, err = buildRootfs(config.hostRoot, config.StateDir, h.system, config.MountPoints, nil); err != nil {
		return nil, err
	}
	if h.sysStore, err = sysfs.OpenStore(config.StateDir); err != nil {
		return nil, fmt.Errorf("prepare /sys: %w", err)
	}
	if err := sweepTried(config.StateDir); err != nil {
		return nil, fmt.Errorf("remove old probes: %w", err)
	}
	if !config.NoCgroups {
		if h.layout, err = cgroup.Setup(); err != nil {
			return nil, err
		}
	}
	p := &prober{config: config, host: h}
	err = p.run(ctx)
	if err := cmp.Or(err, p.inconclusive); err != nil {
		return nil, errors.Join(fmt.Errorf("probe sandbox: %w", err), h.Close())
	}
	return h, nil
}

// Probe reports what this machine can guarantee.
func Probe(ctx context.Context, config Config) (Report, error) {
	h, err := Open(ctx, config)
	if err != nil {
		return Report{}, err
	}
	return h.Report(), h.Close()
}

// Close lets go of what the host holds. Sandboxes go on.
func (h *Host) Close() error {
	h.families.close()
	h.namespaces.Close()
	if h.backend == nil {
		return nil
	}
	return h.backend.Close()
}

// Report says what was found when the host was opened.
func (h *Host) Report() Report { return h.report }

// HasCgroup reports whether sandboxes get a cgroup with a controller, such as cgroup.Pids.
func (h *Host) HasCgroup(controller string) bool { return h.layout.Has(controller) }

// ErrID says that an execution's id can't name a control group.
var ErrID = errors.New("execution id must be of letters, digits, '_' and '-' only")

// Command makes the supervisor's spec for one execution. Of the policy it fills
// in what the host decides: Rootfs, System, Init and CgroupNamespace. Time-outs,
// stdin and log limits are for the caller to add.
func (h *Host) Command(id string, p Policy) (supervisor.Spec, error) {
	if err := checkID(id); err != nil {
		return supervisor.Spec{}, err
	}
	if err := h.report.Require(needed(h.config.Backend)...); err != nil {
		return supervisor.Spec{}, err
	}
	return h.command(id, p)
}

// document is the policy's, with what the host decides.
func (h *Host) document(p Policy) (*specs.Spec, error) {
	p.Rootfs, p.System, p.Init = h.places.root(), h.system.Dirs, h.config.Shim
	p.CgroupNamespace = h.report.Has(CgroupNamespace)
	p.DenyPtrace = p.DenyPtrace || h.config.DenyPtrace
	p.sharesNetwork = h.sharesNetwork
	sys, err := h.sysBinds(p)
	if err != nil {
		return nil, err
	}
	p.ReadOnly = slices.Concat(sys, p.ReadOnly)
	h.followLinks(p.ReadOnly)
	doc, err := h.backendSpec(p)
	if err == nil && p.sharesNetwork && p.Network != NetworkHost {
		doc.Linux.Seccomp = seccomp.WithoutSockets(doc.Linux.Seccomp)
	}
	if err == nil && p.Join != "" {
		err = h.joinDocument(doc, p.Join)
	}
	return doc, err
}

// followLinks resolves the sources that the operator configured, such as a /data that
// links to /mnt/data. Other sources may be an agent's, so they are never followed.
func (h *Host) followLinks(binds []Bind) {
	for i, b := range binds {
		if !slices.Contains(h.config.MountPoints, b.Source) {
			continue
		}
		if resolved, err := filepath.EvalSymlinks(b.Source); err == nil {
			binds[i].Source = resolved
		}
	}
}

func (h *Host) command(id string, p Policy) (supervisor.Spec, error) {
	p.sharesNetwork = h.sharesNetwork
	doc, err := h.document(p)
	if err != nil {
		return supervisor.Spec{}, err
	}
	var spec supervisor.Spec
	command := p.takeCommand(doc)
	if p.Root != nil {
		spec, err = h.rootCommand(doc, p)
	} else {
		spec, err = h.backend.Command(doc)
	}
	if err != nil {
		return supervisor.Spec{}, err
	}
	spec.Command, spec.Serve = command, p.Serve
	spec.ID, spec.SealMounts = id, !p.hasReadOnlyScratch()
	triggerAutomounts(p.ReadOnly)
	spec.Forward, spec.Link, spec.Secrets = p.forward(), p.link(), p.secrets()
	spec.CPUs, spec.MemoryRequested = p.CPUSet, p.MemoryRequested
	if len(p.Devices) > 0 || command != nil {
		spec.Parts = nil // no sandbox may have a device beyond its lease (I8)
	}
	if spec.Holder, err = h.holderFor(p); err != nil {
		return supervisor.Spec{}, err
	}
	if p.Join != "" {
		h.joinSpec(&spec, p.Join)
	}
	if p.Network == NetworkHost {
		spec.Parts = nil // no prepared sandbox waits in the host's network
		p.scopeSockets(&spec)
	}
	if spec.Credential != nil {
		for _, g := range slices.Concat(p.DeviceGroups, p.Groups) {
			spec.Credential.Groups = append(spec.Credential.Groups, uint32(g))
		}
	}
	limits := cgroup.Limits{MemoryBytes: int64(spec.Limits.MemoryBytes), CPUs: spec.Limits.CPUs, CPUShares: p.CPUShares, SurviveOOM: p.Serve}
	// Entering a group can take 10 ms: none for what a resource limit does too.
	if !h.processesByRlimit || p.writableRoot() && (p.Root.Layer.IDs.Ranged() || p.Profile.MaxProcesses > 0) { // the resource limit counts per user
		limits.MaxProcs = int64(spec.Limits.MaxProcs)
	}
	if len(p.Devices) > 0 { // training jobs come near the limit, and only a cgroup counts what it refuses
		limits.MaxProcs = int64(spec.Limits.MaxProcs)
	}
	spec.SharedProcs = h.sharedProcessLimit(p)
	spec.Cgroups = h.layout.Dirs(id, limits)
	if p.Serve && p.Family != "" { // an instance's commands take no slots
		spec.Cgroups = h.layout.SharedDirs(familyCgroup(p.Family), id, limits)
	}
	if p.Serve {
		spec.Cgroups = h.layout.WithFreezer(spec.Cgroups, id)
	}
	if err := h.families.enter(&spec, p.Family); err != nil {
		return supervisor.Spec{}, err
	}
	return spec, nil
}

// holderFor returns nil if no driver knows the sandbox by its mount namespace.
func (h *Host) holderFor(p Policy) (*supervisor.NamespaceHolder, error) {
	if len(p.NamespaceOwned) == 0 {
		return nil, nil
	}
	socket, err := h.namespaces.Socket(h.config.Shim, h.config.StateDir)
	return &supervisor.NamespaceHolder{Socket: socket, Label: nshold.Label(p.tried, p.NamespaceOwned)}, err
}

// triggerAutomounts has the host mount the sources that are automount points. A
// running sandbox receives no mounts. The launch reports a missing source.
func triggerAutomounts(binds []Bind) {
	for _, b := range binds {
		if fd, err := unix.Open(b.Source, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0); err == nil {
			_ = unix.Close(fd)
		}
	}
}

func checkID(id string) error {
	ok := id != "" && len(id) <= 128 && strings.IndexFunc(id, func(r rune) bool {
		return !(r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || r == '_' || r == '-')
	}) < 0
	if !ok {
		return fmt.Errorf("%w: %q", ErrID, id)
	}
	return nil
}

func kernelAtLeast(major, minor int) bool {
	var u unix.Utsname
	if err := unix.Uname(&u); err != nil {
		return false
	}
	var a, b int
	if _, err := fmt.Sscanf(unix.ByteSliceToString(u.Release[:]), "%d.%d", &a, &b); err != nil {
		return false
	}
	return a > major || a == major && b >= minor
}

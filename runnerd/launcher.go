package runnerd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path"
	"path/filepath"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"skerry.internal/envmgr"
	"skerry.internal/internal/toolspec"
	"skerry.internal/npu"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/devices"
	"skerry.internal/runnerd/environments"
	"skerry.internal/runnerd/execution"
	"skerry.internal/runnerd/internal/images"
	"skerry.internal/runnerd/internal/programs"
	"skerry.internal/runnerd/workspace"
	"skerry.internal/sandbox"
	"skerry.internal/sandbox/egress"
	"skerry.internal/sandbox/supervisor"
)

// launcher turns what an agent asked for into a sandbox of this host.
type launcher struct {
	// cfg is the configuration at startup, and settings has the reloadable keys.
	cfg      Config
	settings atomic.Pointer[settings]
	accounts accounts
	// prefixes of environments; set before anything is launched.
	prefixes *environments.Prefixes
	// drivers find the host's accelerators, which devices lends; nil: it has none. Set
	// before anything is launched.
	drivers []npu.Driver
	devices *devices.Devices
	jobs    devices.JobFiles
	host    *sandbox.Host
	images  *images.Allowlist
	log     *slog.Logger
	shim    string
	net     *egress.Gateway
	ends    *ends
	cpus    *sandbox.Processors
}

// newLauncher probes the host. A host that cannot make sandboxes at all, or not
// as strong ones as the configuration requires, is an error that says why.
func newLauncher(ctx context.Context, s *settings, log *slog.Logger, reg prometheus.Registerer) (*launcher, error) {
	cfg := s.Config
	shim, err := findShim(cfg.Sandbox.Shim)
	if err != nil {
		return nil, err
	}
	if err := cfg.Sandbox.findReadOnly(); err != nil {
		return nil, err
	}
	users, err := cfg.accounts(ctx)
	if err != nil {
		return nil, err
	}
	state := filepath.Join(cfg.DataDir, "sandbox")
	if err := os.MkdirAll(state, 0o755); err != nil {
		return nil, err
	}
	var drivers []npu.Driver
	if !cfg.StorageOnly {
		drivers = cfg.NPU.drivers(cfg.DataDir)
	}
	host, err := openSandbox(ctx, cfg, sandbox.Config{Shim: shim, StateDir: state}, log)
	if err != nil {
		return nil, err
	}
	l := &launcher{cfg: cfg, accounts: users, drivers: drivers, jobs: devices.JobFiles{Dir: filepath.Join(cfg.DataDir, "jobs"), Log: log}, host: host, shim: shim, ends: newEnds(host.End, log)}
	l.settings.Store(s)
	l.images, l.log = cfg.Sandbox.allowedImages(host), log
	l.net, err = openGateway(cfg, log, reg)
	if err == nil {
		l.cpus, err = sandbox.NewProcessors()
	}
	if err != nil {
		return nil, errors.Join(err, l.close())
	}
	return l, nil
}

// close leaves all sandboxes as they are.
func (l *launcher) close() error {
	if l.net != nil {
		l.net.Close()
	}
	l.ends.close()
	return l.host.Close()
}

// findShim gives the supervisor's program: as configured, or beside this one.
func findShim(configured string) (string, error) {
	shim := configured
	if shim == "" {
		self, err := os.Executable()
		if err != nil {
			return "", err
		}
		shim = filepath.Join(filepath.Dir(self), "runnerd-shim")
	}
	info, err := os.Stat(shim)
	if err == nil && (!info.Mode().IsRegular() || info.Mode()&0o111 == 0) {
		err = errors.New("not an executable file")
	}
	if err != nil {
		return "", fmt.Errorf("sandbox.shim: %w; install runnerd-shim beside the daemon, or set its path", err)
	}
	return filepath.Abs(shim)
}

// Tier implements execution.Launcher.
func (l *launcher) Tier() string { return string(l.host.Report().Tier) }

func (l *launcher) atLeast(tier string) bool {
	return l.host.Report().Tier.AtLeast(sandbox.Tier(tier))
}

// Backend implements execution.Launcher.
func (l *launcher) Backend() string { return l.host.Backend() }

// basePolicy is the part of a policy that the configuration decides.
func (c Config) basePolicy() sandbox.Policy {
	limits := c.Limits
	policy := sandbox.Policy{
		TmpBytes: int64(limits.TmpBytes),
		ShmBytes: int64(limits.ShmBytes),
		Network:  sandbox.NetworkNone,
		Limits: sandbox.Limits{CPUs: limits.CPUs, MemoryBytes: int64(limits.Memory), MaxProcs: int64(limits.Processes),
			NoFile: limits.OpenFiles, FileSize: uint64(limits.FileBytes)},
		ThreadsHint: limits.ThreadsHint,
	}
	for _, p := range c.Sandbox.ReadOnly {
		policy.ReadOnly = append(policy.ReadOnly, sandbox.Bind{Source: p, Target: p})
	}
	return policy
}

// policy is what an execution may see and use. Its way to the gateway is made
// once and found again when asked for again.
func (l *launcher) policy(s *settings, id string, w *workspace.Workspace, launch execution.Launch) (sandbox.Policy, error) {
	policy := s.basePolicy()
	policy.Workspace, policy.Cwd = w.Tree(), path.Join(sandbox.WorkspaceDir, launch.Cwd)
	policy.Args, policy.Env, policy.Image = launch.Argv, launch.Env, launch.Image
	giveResources(&policy, launch.Resources)
	policy.CPUSet = l.cpus.Take(id, policy.Limits.CPUs)
	l.environment(w, launch, &policy)
	if len(launch.Argv) > 0 && launch.Argv[0] == toolspec.Program && l.toolProgram() != "" {
		policy.ReadOnly = append(policy.ReadOnly, sandbox.Bind{Source: l.toolProgram(), Target: toolspec.Program})
	}
	if launch.Devices != nil {
		needs, err := l.devices.Needs(id)
		if err != nil {
			return policy, &execution.RefusedError{Detail: "its devices can't be used any more: " + err.Error()}
		}
		if err := devices.Give(l.host, &policy, needs); err != nil {
			return policy, &execution.RefusedError{Detail: "its devices can't be used: " + err.Error()}
		}
	}
	if launch.Job != nil {
		l.jobs.Give(id, launch.Job, &policy)
	}
	if err := l.identify(w, launch.Attachments.Project, &policy); err != nil {
		return policy, err
	}
	if err := l.attach(s, w, launch.Attachments, &policy); err != nil {
		return policy, err
	}
	return policy, l.openNetwork(s, id, w, launch, &policy)
}

// environment adds the prefix that the execution sees, or builds.
func (l *launcher) environment(w *workspace.Workspace, launch execution.Launch, policy *sandbox.Policy) {
	if launch.Environment != "" {
		policy.EnvPrefix = l.prefixes.Path(launch.Environment)
	}
	b := launch.Build
	if b == nil {
		return
	}
	policy.Workspace, policy.EnvPrefix, policy.EnvWritable = w.Scratch(), w.Tree(), b.Writes
	policy.ReadOnly = append(policy.ReadOnly, programs.Binds(l.cfg.DataDir)...)
	limits := l.cfg.Environments.Limits
	policy.Limits.CPUs, policy.Limits.MemoryBytes = limits.CPUs, int64(limits.Memory)
	if b.Writes && l.prefixes.Archives() != "" {
		policy.ReadOnly = append(policy.ReadOnly, sandbox.Bind{Source: l.prefixes.Archives(), Target: envmgr.ArchivesDir})
	}
	if b.Tools != "" {
		policy.ReadOnly = append(policy.ReadOnly, sandbox.Bind{Source: l.prefixes.Path(b.Tools), Target: envmgr.ToolsDir})
	}
}

// shown sees to it that the environments of a launch lie on the disk.
func (l *launcher) shown(ctx context.Context, launch execution.Launch) error {
	needed := []string{launch.Environment}
	if launch.Build != nil {
		needed = append(needed, launch.Build.Tools)
	}
	for _, id := range needed {
		if id == "" {
			continue
		}
		err := l.prefixes.ShowByID(ctx, id)
		var refused *envmgr.Error
		if errors.As(err, &refused) {
			return &execution.RefusedError{Detail: "its environment's revision " + id + " was removed before it began; repeat the call"}
		}
		if err != nil {
			return fmt.Errorf("show environment: %w", err)
		}
	}
	return nil
}

// Spec implements execution.Launcher.
func (l *launcher) Spec(ctx context.Context, id string, w *workspace.Workspace, launch execution.Launch) (supervisor.Spec, error) {
	if err := l.shown(ctx, launch); err != nil {
		return supervisor.Spec{}, err
	}
	s := l.settings.Load()
	limits, grace := s.Limits, s.Grace.D()
	if j := launch.Job; j != nil {
		uid, gid := w.Owner()
		if err := l.jobs.Write(id, j, uid, gid); err != nil {
			return supervisor.Spec{}, err
		}
		grace = cmp.Or(j.Grace, grace)
	}
	policy, err := l.policy(s, id, w, launch)
	if err == nil && policy.Join != "" {
		err = supervisor.AwaitSandbox(ctx, policy.Join)
	}
	if err != nil {
		return supervisor.Spec{}, attachmentRefusal(err)
	}
	spec, err := l.host.Command(id, policy)
	if err != nil {
		return spec, attachmentRefusal(err)
	}
	spec.Timeout, spec.Grace = launch.Timeout, grace
	spec.Quota = w.WatchedQuota()
	spec.Log = supervisor.LogLimits{HeadBytes: int64(limits.LogHead), TailBytes: int64(limits.LogTail)}
	return spec, nil
}

// Resume implements execution.Launcher.
func (l *launcher) Resume(id string, w *workspace.Workspace, launch execution.Launch) error {
	l.cpus.Resume(id, supervisor.CPUSet(l.cfg.executionDir(id)), cmp.Or(launch.Resources.CPUs, l.cfg.Limits.CPUs))
	if hosts, some := ownHosts(launch); some {
		return l.openHosts(id, w, launch, hosts, nil)
	}
	if !networked(launch) {
		return nil
	}
	if launch.NetworkFilter != nil {
		_, err := l.openFiltered(l.settings.Load(), id, w, launch)
		return err
	}
	return l.net.Resume(id, launch.Network, gateGroup(w))
}

// Begin implements execution.Launcher.
func (l *launcher) Begin(ctx context.Context, id string, w *workspace.Workspace, launch execution.Launch, h *supervisor.Handle, found bool) error {
	if !h.Connects() || found && h.Begun() {
		return nil
	}
	policy, err := l.policy(l.settings.Load(), id, w, launch)
	if err != nil {
		_, aborted := h.Abort(ctx, err.Error())
		return errors.Join(err, aborted)
	}
	if found {
		return l.host.Resume(ctx, id, h, policy)
	}
	return l.host.Begin(ctx, id, h, policy)
}

// Acquire implements execution.Launcher.
func (l *launcher) Acquire(ctx context.Context, record *skerryv1.Execution, launch execution.Launch) error {
	if launch.Image != "" { // first, so that no device is idle during a download
		if err := l.pullImage(ctx, record.GetId(), launch.Image); err != nil {
			return err
		}
	}
	if launch.Devices == nil {
		return nil
	}
	if l.devices == nil {
		return &execution.RefusedError{Detail: "the runner has no devices any more"}
	}
	return l.devices.Acquire(ctx, record, launch)
}

// Held implements execution.Launcher.
func (l *launcher) Held(id string) []*skerryv1.DeviceUse {
	if l.devices == nil {
		return nil
	}
	return l.devices.Held(id)
}

// WaitingFor implements execution.Launcher.
func (l *launcher) WaitingFor(id string) string {
	if pull := l.images.WaitingFor(id); pull != "" || l.devices == nil {
		return pull
	}
	return l.devices.WaitingFor(id)
}

// Release implements execution.Launcher.
func (l *launcher) Release(id string) {
	if l.devices != nil {
		l.devices.Release(id)
	}
	l.cpus.Release(id)
	l.net.Release(id)
	l.jobs.Remove(id)
	if l.host.Backend() != sandbox.Bubblewrap {
		l.ends.add(id)
	}
}

// sweep removes what a daemon that was killed left of executions that are no
// more. Sandboxes go off the daemon's way to its start, as a runtime that hangs
// with one of them must not keep all other work waiting.
func (l *launcher) sweep(live func(id string) bool) error {
	l.ends.until("sandboxes of ended executions not removed", func() error { return l.host.Sweep(l.ends.ctx, live) })
	l.jobs.Sweep(live)
	return l.net.Sweep()
}

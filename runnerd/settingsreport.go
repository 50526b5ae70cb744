package runnerd

import (
	"cmp"
	"net/netip"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/types/known/durationpb"

	"skerry.internal/internal/format/toolconfig"
	"skerry.internal/npu/manifest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/exec/launch"
	"skerry.internal/runnerd/internal/host/hostlimits"
	"skerry.internal/sandbox"
	"skerry.internal/sandbox/egress"
)

// hostFacts are the results of a daemon's start that commands can observe besides its Config.
type hostFacts struct {
	backend string
	// networkFallback is set on a host without network namespaces.
	networkFallback string
	accounts        launch.Accounts
	// workloads are those that are available.
	workloads []*manifest.Workload
	// hasInvalidManifest is set if another one was left out.
	hasInvalidManifest bool
	// addresses are the host's own.
	addresses []netip.Addr
	// imageDigest returns the digest of one of containerd's images, or "" if that is unknown. It may be nil.
	imageDigest func(name string) string
	// toolURLs are those in the host's configuration of pip, conda and R.
	toolURLs []string
	// memory is the total of all sandboxes.
	memory int64
	// inherited is the result of inheritedState.
	inherited map[string]string
}

// settingsReporter describes the daemon's settings to the leader. The report is reused for a
// moment, because it reads the files of secrets.
type settingsReporter struct {
	daemon *Daemon

	mu     sync.Mutex
	of     *settings
	madeAt time.Time
	last   *skerryv1.SettingsReport
	tools  toolHistory
}

// report returns a report that is at most maxAge old. The caller must not change it.
func (r *settingsReporter) report(maxAge time.Duration) *skerryv1.SettingsReport {
	r.mu.Lock()
	defer r.mu.Unlock()
	if s := r.daemon.settings.Load(); s != r.of || time.Since(r.madeAt) >= maxAge {
		r.of = s
		r.madeAt = time.Now()
		facts := r.daemon.hostFacts()
		facts.toolURLs = r.tools.add(facts.toolURLs)
		r.last = s.settingsReport(facts)
	}
	return r.last
}

func (d *Daemon) hostFacts() hostFacts {
	total, _ := d.exec.Engine.Capacity()
	facts := hostFacts{backend: d.exec.Launcher.Backend(), networkFallback: d.host.NetworkFallback(), accounts: d.host.Accounts, memory: total.Memory}
	facts.inherited = inheritedState(facts.backend, ownLimit)
	if d.device.Workloads != nil {
		catalogue := d.device.Workloads.Catalogue()
		facts.workloads = catalogue.Workloads()
		facts.hasInvalidManifest = len(catalogue.Problems()) > 0
	}
	facts.addresses = hostAddresses()
	facts.imageDigest = d.host.Sandboxes.ImageDigest
	facts.toolURLs = toolconfig.URLs(d.cfg.Environments.Python, d.cfg.Environments.R)
	return facts
}

func (c Config) settingsReport(host hostFacts) *skerryv1.SettingsReport {
	l := c.Limits
	return &skerryv1.SettingsReport{Command: c.commandSettings(host), Maximums: c.commandMaximums(host), Content: c.contentDigests(host),
		Workspace: &skerryv1.WorkspaceLimits{UploadBytes: int64(l.UploadBytes), WorkspaceBytes: int64(l.WorkspaceBytes),
			WorkspaceEntries: int64(l.WorkspaceEntries), KeepSnapshots: int64(c.Store.KeepSnapshots), KeepRevisions: new(int64(c.Environments.KeepRevisions))}}
}

func (c Config) commandSettings(host hostFacts) *skerryv1.CommandSettings {
	base := c.basePolicy()
	s := &skerryv1.CommandSettings{
		DefaultTimeout: durationpb.New(c.DefaultTimeout.D()),
		MaxTimeout:     durationpb.New(c.MaxTimeout.D()),
		Grace:          durationpb.New(c.Grace.D()),
		DefaultNetwork: withFallback(c.Network.names(), host.networkFallback).Default,
		Cpus:           base.Limits.CPUs,
		Memory:         base.Limits.MemoryBytes,
		Processes:      base.Limits.MaxProcs,
		ThreadsHint:    int64(base.ThreadsHint),
		OpenFiles:      lowerLimit(int64(cmp.Or(base.Limits.NoFile, sandbox.DefaultNoFile)), hostlimits.Hard(unix.RLIMIT_NOFILE)),
		FileBytes:      lowerLimit(int64(base.Limits.FileSize), hostlimits.Hard(unix.RLIMIT_FSIZE)),
		TmpBytes:       cmp.Or(base.TmpBytes, sandbox.DefaultTmpBytes),
		ShmBytes:       cmp.Or(base.ShmBytes, sandbox.DefaultShmBytes),
		LogHead:        int64(c.Limits.LogHead),
		LogTail:        int64(c.Limits.LogTail),
		DiskLimit:      int64(c.Store.DiskLimit),
		MaxConnections: c.Network.connections(),
	}
	if os.Geteuid() != 0 {
		s.Owner = &skerryv1.HostOwner{Uid: uint32(os.Geteuid())}
	}
	return s
}

// commandMaximums are the most that one of the runner's own commands can have, by default or on request.
func (c Config) commandMaximums(host hostFacts) *skerryv1.CommandMaximums {
	l, r := c.Limits, c.Resources
	most := &skerryv1.CommandMaximums{
		Timeout:        durationpb.New(c.MaxTimeout.D()),
		Grace:          durationpb.New(max(c.Grace, c.MaxGrace).D()),
		ShmBytes:       max(cmp.Or(int64(l.ShmBytes), sandbox.DefaultShmBytes), cmp.Or(int64(r.MaxShm), int64(r.MaxMemory), int64(l.Memory), host.memory)),
		OpenFiles:      hostlimits.Hard(unix.RLIMIT_NOFILE),
		FileBytes:      hostlimits.Hard(unix.RLIMIT_FSIZE),
		RequestedGrace: durationpb.New(c.MaxGrace.D()),
		DiskLimit:      int64(c.Store.DiskLimit),
		MaxConnections: c.Network.connections(),
	}
	if l.CPUs > 0 {
		most.Cpus = max(l.CPUs, r.MaxCPUs)
	}
	if l.Memory > 0 {
		most.Memory = int64(max(l.Memory, r.MaxMemory))
	}
	return most
}

func (n Network) connections() int64 {
	return int64(cmp.Or(n.MaxConnections, egress.DefaultMaxConnections))
}

// lowerLimit takes 0 for unlimited.
func lowerLimit(a, b int64) int64 {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}

package pilot

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"strconv"
	"time"

	"skerry.internal/config"
	"skerry.internal/internal/format/batch"
	"skerry.internal/runnerd"
)

// Scheduler is the system that has started this process.
type Scheduler interface {
	// Enter describes the job, and prepares the goroutine that will call Supervise. It fails outside a job.
	Enter(ctx context.Context) (Job, error)
	// Watch is called in the daemon's process, before the daemon starts. terminated ends with SIGTERM.
	Watch(terminated context.Context, cfg runnerd.Pilot) Watcher
}

// Watcher keeps a daemon's allocation equal to the scheduler's view of the job.
type Watcher interface {
	// Run follows the job until ctx ends. The daemon stops if it fails.
	Run(ctx context.Context, d *runnerd.Daemon) error
	// Confirm is runnerd.Deps.ConfirmAllocation.
	Confirm(ctx context.Context, d *runnerd.Daemon)
}

// Job is what a pilot has on its node.
type Job struct {
	CPUs int
	// Memory is in bytes, or 0 if the scheduler does not limit it.
	Memory int64
	// End is zero if the scheduler reported none.
	End time.Time
	// OwnsCgroup means that the pilot may create cgroups below the job's.
	OwnsCgroup bool
	// Scratch is the directory that the scheduler provides, or empty.
	Scratch string
	// NetworkRemedy says what to do if no coordinator can be reached.
	NetworkRemedy string
}

// Options are a pool's settings for its pilots.
type Options struct {
	Name           string
	Labels         map[string]string
	Devices, Slots int
	// TimeLimit counts only if the job's end is unknown.
	TimeLimit, Handover time.Duration
}

// Confine restricts a runner's configuration to a job's allocation.
func (o Options) Confine(ctx context.Context, cfg runnerd.Config, job Job, dataDir string) (_ runnerd.Config, err error) {
	cfg.Name, cfg.DataDir, cfg.JoinTokenFile, cfg.StorageOnly = o.Name, dataDir, "", false
	defaults, labels := runnerd.DefaultConfig(), map[string]string{}
	maps.Copy(labels, cfg.Labels)
	maps.Copy(labels, o.Labels)
	cfg.Labels, cfg.Slots = labels, cmp.Or(o.Slots, cfg.Slots)
	// Pilots can share a node, so none listens on a port unless metrics_listen is set.
	cfg.REAPI.Listen, cfg.Peer = "", runnerd.Peer{}
	cfg.Sandbox.Backends = defaults.Sandbox.Backends // containerd would start processes outside the job
	if !job.OwnsCgroup {
		cfg.Sandbox.NoCgroups, cfg.Resources.EnforceMemory = true, false
	}
	cfg.Resources.CPUs = float64(job.CPUs)
	if job.Memory > 0 {
		cfg.Resources.Memory = config.Bytes(batch.SandboxMemory(job.Memory))
		// The kernel does not blame a process for its tmpfs files, and could kill other commands instead.
		most := cfg.Resources.Memory / 3
		cfg.Limits.TmpBytes, cfg.Limits.ShmBytes = min(cmp.Or(cfg.Limits.TmpBytes, defaults.Limits.TmpBytes), most), min(cmp.Or(cfg.Limits.ShmBytes, defaults.Limits.ShmBytes), most)
	}
	if job.End.IsZero() && o.TimeLimit > 0 {
		job.End = time.Now().Add(o.TimeLimit)
	}
	if left := time.Until(job.End); !job.End.IsZero() && left <= o.Handover {
		return cfg, fmt.Errorf("the job has only %v left, and the handover takes %v; lower the pool's handover, or ask why the scheduler shortened the job", left.Round(time.Second), o.Handover)
	}
	cfg.Pilot = runnerd.Pilot{Handover: config.Duration(o.Handover)}
	if !job.End.IsZero() {
		cfg.Pilot.Expires = strconv.FormatInt(job.End.Unix(), 10)
	}
	if cfg.NPU, err = cfg.NPU.ForJob(ctx, dataDir, o.Devices); err != nil {
		return cfg, fmt.Errorf("devices: %w", err)
	}
	return cfg, cfg.Validate()
}

package pilot

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"strconv"
	"time"

	"skerry.internal/config"
	"skerry.internal/internal/format/slurm"
	"skerry.internal/runnerd"
)

func client() slurm.Client { return slurm.Client{Environ: os.Environ(), Timeout: 10 * time.Second} }

// CurrentJob returns the allocation of this process. It fails outside a job and as root.
func CurrentJob(ctx context.Context) (slurm.Allocation, error) {
	job, err := client().Allocation(ctx)
	if err != nil {
		return job, fmt.Errorf("%w; submit the output of \"skerry slurm script\" with sbatch", err)
	}
	if os.Geteuid() == 0 {
		return job, errors.New("a pilot does not run as root; submit it as an ordinary user")
	}
	return job, nil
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
func (o Options) Confine(ctx context.Context, cfg runnerd.Config, job slurm.Allocation, dataDir string) (_ runnerd.Config, err error) {
	cfg.Name, cfg.DataDir, cfg.JoinTokenFile, cfg.StorageOnly = o.Name, dataDir, "", false
	defaults, labels := runnerd.DefaultConfig(), map[string]string{}
	maps.Copy(labels, cfg.Labels)
	maps.Copy(labels, o.Labels)
	cfg.Labels, cfg.Slots = labels, cmp.Or(o.Slots, cfg.Slots)
	// Pilots can share a node, so none listens on a port unless metrics_listen is set.
	cfg.REAPI.Listen, cfg.Peer = "", runnerd.Peer{}
	// Slurm owns the job's cgroup, and containerd would start processes outside it.
	cfg.Sandbox.NoCgroups, cfg.Sandbox.Backends, cfg.Resources.EnforceMemory = true, defaults.Sandbox.Backends, false
	cfg.Resources.CPUs = float64(job.CPUs)
	if job.Memory > 0 {
		cfg.Resources.Memory = config.Bytes(slurm.SandboxMemory(job.Memory))
		// The kernel does not blame a process for its tmpfs files, and could kill other commands instead.
		most := cfg.Resources.Memory / 3
		cfg.Limits.TmpBytes, cfg.Limits.ShmBytes = min(cmp.Or(cfg.Limits.TmpBytes, defaults.Limits.TmpBytes), most), min(cmp.Or(cfg.Limits.ShmBytes, defaults.Limits.ShmBytes), most)
	}
	if job.End.IsZero() && o.TimeLimit > 0 {
		job.End = time.Now().Add(o.TimeLimit)
	}
	if left := time.Until(job.End); !job.End.IsZero() && left <= o.Handover {
		return cfg, fmt.Errorf("the job has only %v left, and the handover takes %v; lower the pool's handover, or ask why Slurm shortened the job", left.Round(time.Second), o.Handover)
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

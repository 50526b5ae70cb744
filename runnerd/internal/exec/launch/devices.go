package launch

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/npu"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/devices"
	"skerry.internal/runnerd/execution"
	"skerry.internal/sandbox"
)

// deviceHook leases accelerators. The broker restores its leases from the journal.
func deviceHook(broker *devices.Devices, host *sandbox.Host) hook {
	h := hook{
		acquire: func(ctx context.Context, record *skerryv1.Execution, l execution.Launch) error {
			switch {
			case l.Devices == nil:
				return nil
			case broker == nil:
				return refuse("the runner has no devices any more")
			}
			return broker.Acquire(ctx, record, l)
		},
		await: func(ctx context.Context, r *request) error {
			if r.Devices == nil || broker == nil {
				return nil
			}
			return broker.Scanned(ctx)
		},
		apply: func(r *request, p *sandbox.Policy) error {
			if r.Devices == nil {
				return nil
			}
			if broker == nil {
				return refuse("the runner has no devices any more")
			}
			needs, err := broker.Needs(cmp.Or(r.Devices.Lease, r.id))
			if err != nil {
				return refuse("its devices can't be used any more: %v", err)
			}
			if err := devices.Give(host, p, r.plan.deviceNeeds(needs)); err != nil {
				return refuse("its devices can't be used: %v", err)
			}
			return nil
		},
	}
	if broker != nil {
		h.waitingFor, h.release = broker.WaitingFor, broker.Release
	}
	return h
}

// driverFilesHook gives an instance the driver's libraries and tools between its leases, so that it can build and import
// what needs them. It starts without them if the runner has lost its devices, because its own files must stay reachable.
func driverFilesHook(broker *devices.Devices, host *sandbox.Host, log *slog.Logger) hook {
	wanted := func(r *request) bool { return r.Devices == nil && r.Instance.Sandbox.HasDriverFiles() }
	return hook{
		await: func(ctx context.Context, r *request) error {
			if !wanted(r) {
				return nil
			}
			devices.AwaitScan(ctx, broker)
			return context.Cause(ctx)
		},
		apply: func(r *request, p *sandbox.Policy) error {
			if !wanted(r) {
				return nil
			}
			with := *p
			files, err := devices.DriverFiles(broker, r.Instance.Sandbox.ChipKind)
			if err == nil {
				err = devices.Give(host, &with, files)
			}
			if err != nil {
				log.Warn("instance starts without the driver's files", "instance", r.id, "error", err)
				return nil
			}
			*p = with
			return nil
		},
	}
}

// BeginLease waits for the chips of an instance's run.
func (l *Launcher) BeginLease(ctx context.Context, agent string, queued time.Time, launch execution.Launch) error {
	launch.Timeout = 0 // it can be renewed, so the broker must not count on its end
	return l.Acquire(ctx, &skerryv1.Execution{Id: launch.Instance.ID, Agent: agent, Times: &skerryv1.Times{Accepted: timestamppb.New(queued)}}, launch)
}

// EndLease releases the chips of an instance's run. lease may be "".
func (l *Launcher) EndLease(lease string) {
	if l.cfg.Devices != nil && lease != "" {
		l.cfg.Devices.Release(lease)
	}
}

// instanceNeeds adjusts what devices need in a sandbox on an instance's root.
func instanceNeeds(l execution.Launch) func(npu.Needs) npu.Needs {
	return func(n npu.Needs) npu.Needs {
		if l.HostNetwork { // it may work with other nodes
			n = withRankNeeds(n)
		}
		if l.Instance.Sandbox.Profile.DockerDefaults {
			n = withSelection(n, l.Env)
		}
		return n
	}
}

// withSelection keeps a variable such as CUDA_VISIBLE_DEVICES if it selects among the leased devices.
func withSelection(n npu.Needs, own map[string]string) npu.Needs {
	if n.InImage != nil {
		n.InImage = new(withSelection(*n.InImage, own))
	}
	n.Env = maps.Clone(n.Env)
	maps.DeleteFunc(n.Env, func(name, leased string) bool {
		value, set := own[name]
		return set && devices.KeepsOwn(name, value, leased)
	})
	return n
}

// withRankNeeds merges Needs.Rank into the rest.
func withRankNeeds(n npu.Needs) npu.Needs {
	if n.InImage != nil {
		image := *n.InImage
		image.Rank, image.InImage = n.Rank, nil
		n.InImage = new(withRankNeeds(image))
	}
	n.Mounts, n.Paths = slices.Concat(n.Mounts, n.Rank.Mounts), extendPath(n.Paths, n.Rank.Path...)
	return n
}

// extendPath returns a copy of Policy.Paths with more directories for PATH.
func extendPath(paths map[string][]string, dirs ...string) map[string][]string {
	out := map[string][]string{}
	if maps.Copy(out, paths); len(dirs) > 0 {
		out["PATH"] = slices.Concat(out["PATH"], dirs)
	}
	return out
}

// jobHook mounts the files and assets of an operator's workload.
func jobHook(dataDir string, log *slog.Logger) hook {
	files := devices.JobFiles{Dir: filepath.Join(dataDir, "jobs"), Log: log}
	return hook{
		prepare: func(_ context.Context, r *request) error {
			return files.Write(r.id, r.Job, r.owner.uid, r.owner.gid)
		},
		apply: func(r *request, p *sandbox.Policy) error {
			files.Give(r.id, r.Job, p)
			return nil
		},
		release: files.Remove,
		sweep: func(live func(string) bool) error {
			files.Sweep(live)
			return nil
		},
	}
}

package runnerd

import (
	"context"

	durationpb "google.golang.org/protobuf/types/known/durationpb"

	"skerry.internal/internal/telemetry/exposition"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/disk/diskuse"
	"skerry.internal/runnerd/outputs"
	"skerry.internal/runnerd/rpc"
	"skerry.internal/sandbox"
)

const maxRequestBytes = 16 << 20

// openCalls makes the handler for the coordinator's calls. It needs every group.
func (d *Daemon) openCalls(context.Context) error {
	cfg, claim := d.cfg, &d.cluster.Claim
	results, err := outputs.Open(d.runner.Path("outputs"), cfg.KeepLogs.D())
	if err != nil {
		return err
	}
	storage := d.watchDisk(results)
	calls := rpc.Config{
		Data: cfg.DataDir, Name: cfg.Name, Version: d.deps.Version, Labels: cfg.Labels, Slots: cfg.slots(),
		StorageOnly: cfg.StorageOnly, Allocation: d.allocation, MaxRequestBytes: maxRequestBytes,
		Owner: d.host.Accounts.Owner, LaunchProblem: d.launchProblem, OwnDrain: d.drain.Status,
		TierAtLeast: func(tier string) bool { return d.host.Sandboxes.Report().Tier.AtLeast(sandbox.Tier(tier)) },
		Instance:    claim.Owner.String(), Suspect: claim.Suspect.Load, Attached: claim.Attach, Watched: d.onWatched,
		Refresh: d.cluster.RefreshCertificate, Coordinators: d.cluster.LearnCoordinators,
		Journal: d.disk.Journal, Damage: d.disk.Damage, Collect: d.disk.Keeper.CollectSoon, Storage: storage,
		Transfers: d.files.Transfers, Outputs: results,
		Images: d.image.Store, ResolveImage: d.image.Allowed.Resolve,
		Devices: d.device.Devices, Workloads: d.device.Workloads,
		Tier: d.exec.Launcher.Tier(), Backend: d.exec.Launcher.Backend(), Copies: d.exec.RankCopies,
		Environments: d.environment.Service, Wheels: d.environment.Wheels,
		Instances: d.instance.Manager,
		Workers:   d.tools.Workers, ToolServices: cfg.toolServices(),
	}
	if !cfg.StorageOnly {
		calls.Scheduling = &skerryv1.SchedulingReport{ReserveAfter: durationpb.New(cfg.NPU.reserveAfter()), PerAgent: uint32(cfg.NPU.PerAgent), Weights: cfg.NPU.Weights}
		if c := cfg.Sandbox.Containerd; calls.Backend == "containerd" && c.Rootfs == "image" {
			calls.Scheduling.DefaultImage = c.Image
		}
		calls.SettingsReport = d.reporter.report
		calls.HostOwner = d.hostOwner
	}
	if d.deps.Report != nil {
		calls.Report = d.report
	}
	d.applySettings(&calls)
	d.services = rpc.New(calls, d.exec.Engine, d.files.Workspaces, d.disk.Store, d.deps.Logger)
	d.services.ServeLeases(d.exec.Leases, d.cluster.Relay.AdmitLease)
	d.handler = exposition.OnLink(exposition.Of(d.deps.Metrics), d.exec.Tracer.Handler(d.services.Handler()))
	return nil
}

// onWatched runs when a coordinator has begun to watch the runner.
func (d *Daemon) onWatched() {
	d.cluster.Claim.Suspect.Store(false)
	d.exec.ReleaseQueue()
	d.cluster.SetAttached(true)
}

// watchDisk starts to measure what each group stores.
func (d *Daemon) watchDisk(results *outputs.Store) *diskuse.Service {
	meter := diskuse.Meter{Store: d.disk.Store, Workspaces: d.files.Workspaces, Outputs: results, Images: d.image.Store,
		Engine: d.exec.Engine, Copies: d.exec.RankCopies.Workspaces.All, Environments: d.environment.Service, Revisions: d.environment.Revisions.All,
		Layers: d.instance.Manager.Layers(), Workers: d.tools.Workers}
	return d.disk.Watch(meter, d.exec.RankCopies, d.files.Transfers, d.image.ProtectFromCleaners, d.instance.EvictCaches, d.freeImageSpace)
}

func (d *Daemon) freeImageSpace(ctx context.Context) {
	d.image.Store.Space.Watch(ctx, func() bool { return d.disk.Keeper.Exceeded(ctx) != "" })
}

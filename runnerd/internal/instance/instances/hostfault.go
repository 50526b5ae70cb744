package instances

import (
	"cmp"
	"context"
	"slices"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/base/pause"
	"skerry.internal/internal/linux/exitcause"
	"skerry.internal/proto/problem"
	"skerry.internal/runnerd/internal/host/health"
	"skerry.internal/runnerd/internal/instance/instancestate"
	"skerry.internal/sandbox/supervisor"
)

// filesEvery is how often the files of idle instances are checked.
const filesEvery = 5 * time.Second

// fullUnnoticed is how long a disk can be full before a probe finds that.
const fullUnnoticed = 3 * time.Second

// MarkDiskTrouble marks the live instances. A full disk spares the idle ones, but an error can lose
// their earlier writes. It does not wait for the disk.
func MarkDiskTrouble(m *Manager, detail string) {
	hit := m.where(func(r *instancestate.Record) bool { return r.Live() && r.Run.Fault == "" })
	if detail == health.Full && len(hit) > 0 {
		idle := m.layers.IdleSince(m.tasks.ctx, time.Now().Add(-fullUnnoticed))
		hit = slices.DeleteFunc(hit, func(x *Instance) bool { return idle[x.id] })
	}
	for _, x := range hit {
		s, _ := x.step(instancestate.Fault{Cause: ending.HostDisk, Detail: detail}) // no state refuses it
		m.tasks.spawn(func() { _ = x.perform(m.tasks.ctx, s) })                     // watchFiles saves it later
	}
}

// watchFiles marks the instances that lose files, and repeats the saves that failed.
func watchFiles(ctx context.Context, m *Manager) {
	for pause.For(ctx, filesEvery) {
		if m.cfg.Health.Problem() != "" {
			continue
		}
		for _, x := range m.where(func(r *instancestate.Record) bool { return !r.Deleting }) {
			if x.Record().Run.Fault == "" {
				MarkLostFiles(ctx, m, x.id)
				markOutage(x)
			}
			noteReads(x)
			if x.stale.Swap(false) {
				_ = x.save(ctx) // a failure sets stale again
			}
		}
	}
}

// MarkLostFiles marks a live instance if the host has deleted some of its files. It returns that fault, or the zero value.
func MarkLostFiles(ctx context.Context, m *Manager, id string) (fault instancestate.Fault) {
	x := m.get(id)
	if x == nil {
		return fault
	}
	if r := x.Record(); r.Live() && r.Status.Started != nil {
		fault = m.cfg.Roots.Lost(ctx, r, r.Status.Started.AsTime())
	}
	if fault.Cause != "" {
		x.Note(fault)
	}
	return fault
}

// repairImage unpacks again what the image has lost while the start waited.
func (r *Run) repairImage(ctx context.Context) error {
	x := r.Instance
	if x.m.cfg.Roots.Lost(ctx, x.Record(), time.Now()).Cause == "" {
		return nil
	}
	return x.reopen(ctx)
}

// abandon deletes an instance whose first save has failed. It returns err only if no process has run,
// because the coordinator then starts the instance elsewhere (I3).
func abandon(x *Instance, err error) error {
	x.Note(instancestate.Delete{})
	mayHaveRun := x.saved.Load()
	x.m.tasks.spawn(x.discard)
	if mayHaveRun {
		return problem.New(connect.CodeAborted, problem.OutcomeUnknown, "start another instance", "the runner could not record the instance, and deleted it during its start").Because(err)
	}
	return err
}

// blame marks a failed start if the disk or cause, which may be "", makes it the cluster's. It returns the best detail.
func (r *Run) blame(cause, detail string) string {
	disk, now := r.Instance.m.cfg.Health, time.Now()
	_ = disk.Check(r.ctx) // TroubleSince has the result
	if trouble := cmp.Or(disk.TroubleSince(now), disk.StallSince(now)); trouble != "" && cause != ending.HostDisk {
		cause, detail = ending.HostDisk, trouble+"; "+detail
	}
	if cause != "" {
		r.Instance.Note(instancestate.Fault{Cause: cause, Detail: detail})
	}
	return detail
}

// examine marks a run that the host has ended or kept from starting. A spec can break a sandbox in
// the same ways as a host, so a probe decides.
func (r *Run) examine(exit supervisor.Exit) supervisor.Exit {
	m := r.Instance.m
	MarkLostFiles(m.tasks.ctx, m, r.Instance.id)
	markOutage(r.Instance)
	noteReadsUntil(r.Instance, exit)
	r.examineChips(m.tasks.ctx, exit)
	hostFails := m.cfg.HostFails
	switch {
	case exit.Kind == supervisor.KindLost:
		r.blame("", "")
	case exit.Kind != supervisor.KindStartFailed, r.ctx.Err() != nil:
	case exit.Cause == exitcause.BadUser, exit.Cause == exitcause.BadDirectory, exit.Cause == exitcause.BadEnvironment, exit.Cause == exitcause.ChdirFailed:
		exit.Detail = r.blame("", exit.Detail)
	case exit.Cause == exitcause.NoSupervisor, exit.Cause == exitcause.RootNotMounted, exit.Cause == exitcause.SetupTimedOut, hostFails != nil && hostFails(r.ctx):
		exit.Detail = r.blame(ending.RunnerError, exit.Detail)
	default:
		exit.Detail = r.blame("", exit.Detail)
	}
	return exit
}

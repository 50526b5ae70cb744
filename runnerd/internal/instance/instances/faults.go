package instances

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/api/instancerecord"
	"skerry.internal/internal/base/pause"
	"skerry.internal/internal/linux/ondemand"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/runnerd/internal/instance/instancecmd"
	"skerry.internal/runnerd/internal/instance/instancestate"
	"skerry.internal/sandbox/supervisor"
)

// publish passes on what the history shows. A run for file calls does not replace the task's end.
func (x *Instance) publish(before, r *instancestate.Record) {
	same := before != nil && before.Status.State == r.Status.State && proto.Equal(before.Status.Fault, r.Status.Fault) &&
		before.Status.EmulatedTimeouts == r.Status.EmulatedTimeouts && before.Status.EmulatedKills == r.Status.EmulatedKills
	same = same && !ending.AddsSuspicion(before.Status.Suspicions, r.Status.Suspicions...)
	if !same && !r.Stored() && !r.Main.FilesOnly {
		x.m.History.Put(instancerecord.ForHistory(r.Status))
	}
}

// Attribute gives a command that its instance's end has cut off the cause of that end. It marks the
// instance if the cluster owns the verdict, and passes it the verdict's suspicions.
func (m *Manager) Attribute(ctx context.Context, id string, exit supervisor.Exit, reads ondemand.Report, v *skerryv1.Verdict, l *live.Launch) {
	x := m.get(id)
	if x == nil {
		return
	}
	if v.Owner == "" && (v.Reason == problem.InstanceNotRunning || v.Kind == skerryv1.VerdictLost) {
		if cause := x.awaitStopCause(ctx); cause != "" {
			ending.Mark(v, cause)
		}
	}
	if !exit.Started.IsZero() {
		if fault := findOutage(x, exit.Started, exit.Ended); fault.Cause != "" {
			live.Fault{Cause: fault.Cause, Detail: fault.Detail}.Mark(v)
		}
		ending.Suspect(v, findIdleBreak(x, exit.Started, exit.Ended))
	}
	live.MarkReads(reads, v)
	noteReads(x)
	x.noteSuspicions(v, l)
	if owner, cause := ending.OfVerdict(v); owner == ending.Cluster {
		x.Note(instancestate.Fault{Cause: cause, Detail: v.Detail})
	}
}

// awaitStopCause waits, because a supervisor reports the end of its commands before its own.
func (x *Instance) awaitStopCause(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, supervisor.DefaultGrace+recordWait)
	defer cancel()
	for {
		cause := x.Record().StopCause(time.Now())
		if cause != "" || !x.Record().Live() || !pause.For(ctx, 5*time.Millisecond) {
			return cause
		}
	}
}

// cutBy returns why the pilot ends, if its scheduler's signal has caused an exit. The engine judges a main process.
func (r *Run) cutBy(exit supervisor.Exit) *skerryv1.PoolProblem {
	if exit.Kind == supervisor.KindCancelled || exit.Kind == supervisor.KindTimedOut {
		return nil
	}
	all := r.Instance.m.cfg.Executions
	all.EndedBySignal(r.ctx)
	return all.CutBy()
}

// awaitVerdicts returns that of the main process, or nil. The other commands still need the instance for theirs.
func (r *Run) awaitVerdicts(ctx context.Context, cause string) *skerryv1.Verdict {
	x, cfg := r.Instance, &r.Instance.m.cfg
	ctx, cancel := context.WithTimeout(ctx, recordWait)
	defer cancel()
	var main *skerryv1.Verdict
	if id := x.Record().Status.MainExecution; id != "" {
		main = instancecmd.Final(ctx, cfg.Executions, cfg.Journal, id).GetVerdict()
	}
	canBeMarked := cause != ending.Requested || x.Record().Root().OnDemand != nil
	if canBeMarked || x.Record().Status.Emulated != "" {
		for _, command := range instancecmd.Of(cfg.Executions, x.id) {
			instancecmd.Final(ctx, cfg.Executions, cfg.Journal, command.ID)
		}
	}
	return main
}

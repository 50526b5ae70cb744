package instances

import (
	"time"

	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/linux/ondemand"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/runnerd/internal/instance/instancestate"
)

// noteSuspicions passes those of a command to its instance.
func (x *Instance) noteSuspicions(v *skerryv1.Verdict, l *live.Launch) {
	r, main := x.Record(), l.Instance.Main != nil
	if !main && !r.HadCommand {
		x.Note(instancestate.CommandEnded{})
	}
	if main && v.Kind == skerryv1.VerdictCancelled && stoppedBy(r, ending.Requested) {
		for _, s := range v.Suspicions {
			s.Deadline = s.Cause == ending.MemoryKill || r.StopCutsOff(v)
		}
	}
	// A background service ends when its instance is stopped. If that still waits for its image, the caller may have given up on it.
	stopped := v.Reason == problem.InstanceNotRunning && stoppedBy(r, ending.Requested)
	if l.Detached && stopped && !x.waitedAtStop.Load() {
		for _, s := range v.Suspicions {
			s.Deadline = s.Cause == ending.MemoryKill
		}
	}
	if ending.AddsSuspicion(r.Status.Suspicions, v.Suspicions...) {
		x.Note(instancestate.Suspected(v.Suspicions))
	}
}

// noteStop must precede the stop of the sandbox, which ends the reads that wait.
func (x *Instance) noteStop(r *instancestate.Record) {
	x.waitedAtStop.Store(r.Root().OnDemand != nil && ondemand.Examine(r.Launch.Instance.Dir, time.Now(), time.Time{}).Waiting)
}

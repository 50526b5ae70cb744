package instances

import (
	"skerry.internal/internal/api/ending"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/instance/instancestate"
)

// noteSuspicions passes those of a command to its instance.
func (x *Instance) noteSuspicions(v *skerryv1.Verdict, main bool) {
	r := x.Record()
	if !main && !r.HadCommand {
		x.Note(instancestate.CommandEnded{})
	}
	if main && v.Kind == skerryv1.VerdictCancelled && stoppedBy(r, ending.Requested) {
		for _, s := range v.Suspicions {
			s.Deadline = s.Cause == ending.MemoryKill || r.StopCutsOff(v)
		}
	}
	if ending.AddsSuspicion(r.Status.Suspicions, v.Suspicions...) {
		x.Note(instancestate.Suspected(v.Suspicions))
	}
}

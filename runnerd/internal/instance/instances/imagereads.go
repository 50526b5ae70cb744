package instances

import (
	"time"

	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/linux/exitcause"
	"skerry.internal/internal/linux/ondemand"
	"skerry.internal/runnerd/internal/instance/instancestate"
	"skerry.internal/sandbox/supervisor"
)

// ImageReads says what an image that is loaded on demand has cost an instance in a period. A zero to means now.
func ImageReads(m *Manager, id string, from, to time.Time) ondemand.Report {
	x := m.get(id)
	if x == nil || x.Record().Root().OnDemand == nil {
		return ondemand.Report{}
	}
	return ondemand.Examine(x.Record().Launch.Instance.Dir, from, to)
}

// NoteUnhealthy annotates an instance that has just become unhealthy, if it has waited long for its image since a time.
// The timeout and the retries of a health check are a deadline.
func NoteUnhealthy(x *Instance, since time.Time) {
	if wait := ImageReads(x.m, x.id, since, time.Time{}).LongWait(); wait != "" {
		x.Note(instancestate.Suspected{{Cause: ending.ImageWait, Detail: wait + " before it became unhealthy", Deadline: true}})
	}
}

// noteReads records how long a live instance has waited for its image, and marks it if a read has failed.
func noteReads(x *Instance) { noteReadsUntil(x, supervisor.Exit{}) }

// noteReadsUntil also annotates a run that has ended after a long wait. exit is zero while the sandbox runs.
func noteReadsUntil(x *Instance, exit supervisor.Exit) {
	r := x.Record()
	if !r.Live() || r.Preparing || r.Status.Started == nil || r.Root().OnDemand == nil {
		return
	}
	reads := ondemand.Examine(r.Launch.Instance.Dir, r.Status.Started.AsTime(), exit.Ended)
	x.Note(instancestate.ImageWaited{Total: reads.Waited})
	if detail := reads.Fault(); detail != "" {
		x.Note(instancestate.Fault{Cause: ending.ImageUnavailable, Detail: detail})
	}
	switch wait := reads.LongWait(); {
	case wait == "", exit.Kind == "":
	case exit.Cause == exitcause.SetupTimedOut: // the runner has given up the start, so the task has no result
		x.Note(instancestate.Fault{Cause: ending.ImageUnavailable, Detail: wait})
	default:
		// A requested stop is no deadline here, because the commands that it cuts off are judged one by one.
		expired := exit.Kind == supervisor.KindTimedOut || stoppedBy(r, ending.Timeout)
		x.Note(instancestate.Suspected{{Cause: ending.ImageWait, Detail: wait, Deadline: expired}})
	}
}

func stoppedBy(r *instancestate.Record, cause string) bool {
	return r.Run.Stop != nil && string(r.Run.Stop.Cause) == cause
}

package instances

import (
	"time"

	"skerry.internal/internal/api/ending"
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

// noteReads records how long a live instance has waited for its image, and marks it if a read has failed.
func noteReads(x *Instance) { noteReadsUntil(x, supervisor.Exit{}) }

// noteReadsUntil also marks an end that the waiting can explain. exit is zero while the sandbox runs.
func noteReadsUntil(x *Instance, exit supervisor.Exit) {
	r := x.Record()
	if !r.Live() || r.Preparing || r.Status.Started == nil || r.Root().OnDemand == nil {
		return
	}
	reads := ondemand.Examine(r.Launch.Instance.Dir, r.Status.Started.AsTime(), exit.Ended)
	x.Note(instancestate.ImageWaited{Total: reads.Waited})
	if detail := reads.Fault(endOf(r, exit)); detail != "" {
		x.Note(instancestate.Fault{Cause: ending.ImageUnavailable, Detail: detail})
	}
}

func endOf(r *instancestate.Record, exit supervisor.Exit) ondemand.End {
	switch stop := r.Run.Stop; {
	case exit.Kind == supervisor.KindTimedOut, stop != nil && stop.Cause == ending.Timeout:
		return ondemand.TimedOut
	case exit.Kind == supervisor.KindStartFailed:
		return ondemand.Unsuccessful
	}
	return ondemand.Succeeded
}

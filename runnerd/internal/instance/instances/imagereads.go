package instances

import (
	"time"

	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/linux/ondemand"
	"skerry.internal/runnerd/internal/instance/instancestate"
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
func noteReads(x *Instance) {
	r := x.Record()
	if !r.Live() || r.Preparing || r.Status.Started == nil || r.Root().OnDemand == nil {
		return
	}
	reads := ondemand.Examine(r.Launch.Instance.Dir, r.Status.Started.AsTime(), time.Time{})
	x.Note(instancestate.ImageWaited{Total: reads.Waited})
	if detail := reads.Fault(ondemand.Succeeded); detail != "" {
		x.Note(instancestate.Fault{Cause: ending.ImageUnavailable, Detail: detail})
	}
}

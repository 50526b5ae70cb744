package instances

import (
	"time"

	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/linux/outage"
	"skerry.internal/runnerd/internal/instance/instancestate"
)

// findOutage describes a request on the instance's network that failed in a period because the daemon was down, or returns "".
func findOutage(r *instancestate.Record, from, to time.Time) string {
	in := r.Launch.Instance
	return outage.Find(from, to, in.Dir, in.Sandbox.Join)
}

// markOutage marks a live instance if one of its run's requests has failed so.
func markOutage(x *Instance) {
	r := x.Record()
	if !r.Live() || r.Preparing || r.Status.Started == nil || r.Hit() {
		return
	}
	if detail := findOutage(r, r.Status.Started.AsTime(), time.Time{}); detail != "" {
		x.Note(instancestate.Fault{Cause: ending.DaemonDown, Detail: detail})
	}
}

package instances

import (
	"cmp"
	"time"

	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/linux/outage"
	"skerry.internal/runnerd/internal/instance/instancestate"
)

// findOutage describes a request on the instance's network that failed in a period, because the daemon was down or
// its client was cut off. It returns the zero value if there is none.
func findOutage(x *Instance, from, to time.Time) instancestate.Fault {
	r := x.Record()
	in := r.Launch.Instance
	x.m.HostPorts.Settle(cmp.Or(r.Status.Spec.Join, x.id))
	if detail := outage.Find(from, to, in.Dir, in.Sandbox.Join); detail != "" {
		return instancestate.Fault{Cause: ending.DaemonDown, Detail: detail}
	}
	f := outage.FindRecorded(from, to, in.Dir, in.Sandbox.Join)
	return instancestate.Fault{Cause: f.Cause, Detail: f.What}
}

// findIdleBreak is findOutage for connections that broke while they were idle. Call it after findOutage.
func findIdleBreak(x *Instance, from, to time.Time) ending.Suspicion {
	in := x.Record().Launch.Instance
	return ending.Suspicion{Cause: ending.IdleConnection, Detail: outage.FindIdle(from, to, in.Dir, in.Sandbox.Join)}
}

// markOutage marks a live instance if one of its run's requests has failed so, and annotates it if an idle connection broke.
func markOutage(x *Instance) {
	r := x.Record()
	if !r.Live() || r.Preparing || r.Status.Started == nil || r.Hit() {
		return
	}
	if fault := findOutage(x, r.Status.Started.AsTime(), time.Time{}); fault.Cause != "" {
		x.Note(fault)
	}
	if s := findIdleBreak(x, r.Status.Started.AsTime(), time.Time{}); s.Detail != "" {
		x.Note(instancestate.Suspected{{Cause: s.Cause, Detail: s.Detail}})
	}
}

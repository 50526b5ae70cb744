package instances

import (
	"sync"
	"time"

	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/linux/ondemand"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/exec/live"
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

// endOf takes a requested stop for a success, because the instance's commands are judged one by one.
func endOf(r *instancestate.Record, exit supervisor.Exit) ondemand.End {
	timedOut := exit.Kind == supervisor.KindTimedOut || stoppedBy(r, ending.Timeout)
	if timedOut || exit.Kind == supervisor.KindStartFailed {
		return ondemand.Unsuccessful
	}
	return ondemand.Succeeded
}

func stoppedBy(r *instancestate.Record, cause string) bool {
	return r.Run.Stop != nil && string(r.Run.Stop.Cause) == cause
}

// markReads is live.MarkReads for a command in the instance. All of them share one log of waits. A harness stops
// an idle main process after its other commands, so the waits during those do not count against that stop.
func (x *Instance) markReads(exit supervisor.Exit, reads ondemand.Report, v *skerryv1.Verdict, main bool) {
	r := x.Record()
	if r.Root().OnDemand == nil {
		return
	}
	stopped := main && stoppedBy(r, ending.Requested)
	switch {
	case stopped:
		reads.Waited -= x.judged.since(r.Status.Started.AsTime())
	case !main && !exit.Started.IsZero():
		x.judged.add(r, exit)
	}
	live.MarkReads(reads, v, stopped)
}

// judgedWaits sums the waits during the ended commands of an instance's latest run. It counts no moment twice.
// It can miss some, as after a restart of the daemon, which only makes a mark more likely.
type judgedWaits struct {
	mu sync.Mutex
	// run is the start of the run, and until the end of its latest command.
	run, until time.Time
	sum        time.Duration
}

func (j *judgedWaits) add(r *instancestate.Record, exit supervisor.Exit) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if run := r.Status.Started.AsTime(); !run.Equal(j.run) {
		j.run, j.sum = run, 0
	}
	from := exit.Started
	if j.until.After(from) {
		from = j.until
	}
	if exit.Ended.After(from) {
		j.sum += ondemand.Examine(r.Launch.Instance.Dir, from, exit.Ended).Waited
		j.until = exit.Ended
	}
}

// since returns the sum for the run that started at a time.
func (j *judgedWaits) since(run time.Time) time.Duration {
	j.mu.Lock()
	defer j.mu.Unlock()
	if !run.Equal(j.run) {
		return 0
	}
	return j.sum
}

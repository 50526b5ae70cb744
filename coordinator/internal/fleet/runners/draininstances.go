package runners

import (
	"context"
	"fmt"
	"time"

	"skerry.internal/internal/api/ending"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// awaitInstances reports whether a drain can go on to the executions. Until its deadline it
// waits for the instances, and then it stops them. note is for the drain's summary.
func (d *Drainer) awaitInstances(ctx context.Context, r *raftlogv1.Runner, drain *raftlogv1.Drain, now time.Time) (note string, done bool) {
	late := now.Sub(drain.GetDeadline().AsTime())
	l := d.Links.Get(r.GetName())
	if l == nil {
		return drain.GetDetail(), true // counting the executions fails too
	}
	if late < 0 && l.Census.Report() != nil && l.Starting.Load() > 0 { // before the count, which may miss that start
		return "", false
	}
	report, err := l.CountInstances(ctx)
	live := report.GetSummary().GetLive()
	switch {
	case err == nil && live == 0:
		return drain.GetDetail(), true
	case late < 0:
		return "", false
	case err == nil && drain.GetLeaveRunning():
		return fmt.Sprintf("%d instances continue; ", live), true
	case err == nil:
		if err = l.StopAllInstances(ctx, report, ending.Drain, "the runner is drained"); err == nil {
			drain.Detail = fmt.Sprintf("the deadline stopped %d instances; ", live)
			d.commitDrain(ctx, r, skerryv1.RunnerDraining, drain)
			return drain.GetDetail(), true
		}
	}
	d.Logger.WarnContext(ctx, "drain instances", "runner", r.GetName(), "error", err)
	return instancesUnknown, late > cancelledFor
}

const awaitingBorrowers = "waiting for the readers of its images: "

// awaitBorrowers reports whether a drain can end. Until its deadline, it waits for the runners that load
// images on demand from this one.
func (d *Drainer) awaitBorrowers(ctx context.Context, r *raftlogv1.Runner, drain *raftlogv1.Drain, past bool) (done bool) {
	borrowers := d.Borrowers(r.GetName())
	if borrowers == "" {
		return true
	}
	if past {
		drain.Detail += "; its images are still read by " + borrowers
		return true
	}
	drain.Detail = awaitingBorrowers + borrowers
	if drain.GetDetail() != r.GetDrain().GetDetail() {
		d.commitDrain(ctx, r, skerryv1.RunnerDraining, drain)
	}
	return false
}

package runners

import (
	"context"
	"time"

	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/internal/api/ending"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// mayRespondSoon reports whether a drain that is past its deadline still waits for a runner that does not
// respond. After a change of leader, a runner counts as up until it has had the time to connect.
func mayRespondSoon(r *raftlogv1.Runner, now time.Time) bool {
	return r.GetState() == skerryv1.RunnerUp && now.Before(r.GetDrain().GetDeadline().AsTime().Add(cancelledFor))
}

// endMissedWork applies a drain's deadline to each runner that was unreachable at that time, and is back.
// Without that, a restart of its daemon at the wrong moment would let its work run on a drained runner.
// It reports whether a runner is left to check.
func (d *Drainer) endMissedWork(ctx context.Context) (pending bool) {
	checked := map[string]*links.Link{}
	for _, r := range d.Store.Read().Runners() {
		if !reachedDeadline(r) {
			continue
		}
		name, l := r.GetName(), d.Links.Get(r.GetName())
		switch l {
		case nil:
			pending = pending || r.GetState() == skerryv1.RunnerUp
		case d.checked[name]:
			checked[name] = l
		default:
			if err := d.endWork(ctx, l); err != nil {
				d.Logger.WarnContext(ctx, "end the work of a drained runner", "runner", name, "error", err)
				pending = true
			} else {
				checked[name] = l
			}
		}
	}
	d.checked = checked
	return pending
}

// reachedDeadline reports whether a runner's drain has ended at a deadline that stops all its work.
func reachedDeadline(r *raftlogv1.Runner) bool {
	drain := r.GetDrain()
	endedEarly := drain.GetEnded().AsTime().Before(drain.GetDeadline().AsTime())
	return r.GetSchedule() == skerryv1.RunnerDrained && !drain.GetLeaveRunning() && !endedEarly
}

func (d *Drainer) endWork(ctx context.Context, l *links.Link) error {
	report, err := l.CountInstances(ctx)
	if err == nil && report.GetSummary().GetLive() > 0 {
		err = l.StopAllInstances(ctx, report, ending.Drain, "the runner is drained")
	}
	if err == nil {
		_, _, err = d.countLive(ctx, l.Name, true)
	}
	return err
}

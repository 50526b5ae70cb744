package runners

import (
	"context"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/internal/api/ending"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// These are parts of the detail of a drain whose runner did not respond.
const (
	missedDeadline    = "the runner was unreachable at the deadline; "
	instancesUnknown  = "instances may still be running; "
	executionsUnknown = "executions may still be running"
)

// mayRespondSoon reports whether a drain that is past its deadline still waits for a runner that does not
// respond. After a change of leader, a runner counts as up until it has had the time to connect.
func mayRespondSoon(r *raftlogv1.Runner, now time.Time) bool {
	connecting := r.GetState() == skerryv1.RunnerUp && now.Before(r.GetDrain().GetDeadline().AsTime().Add(cancelledFor))
	return connecting || links.MayBeRestarting(r, r.GetDrain(), now)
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
			done, err := d.catchUp(ctx, r, l)
			if err != nil {
				d.Logger.WarnContext(ctx, "end the work of a drained runner", "runner", name, "error", err)
			}
			if done {
				checked[name] = l
			} else {
				pending = true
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

// catchUp stops a runner's work. If the drain's detail says that work may still be running, it
// is done only when all has ended and the detail is corrected.
func (d *Drainer) catchUp(ctx context.Context, r *raftlogv1.Runner, l *links.Link) (done bool, _ error) {
	idle, err := d.endWork(ctx, l)
	if err != nil {
		return false, err
	}
	drain := proto.CloneOf(r.GetDrain())
	drain.Detail = strings.NewReplacer(instancesUnknown, "", executionsUnknown, "it has returned, and no work remains").Replace(drain.GetDetail())
	if drain.GetDetail() == r.GetDrain().GetDetail() || !d.Store.Read().DescribesDownRunners() {
		return true, nil
	}
	if !idle {
		return false, nil
	}
	_, err = d.Store.Apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_ScheduleRunner{ScheduleRunner: &raftlogv1.ScheduleRunner{
		Name: r.GetName(), Schedule: skerryv1.RunnerDrained, Reason: r.GetScheduleReason(), Drain: drain, DrainId: drain.GetId(), AfterDrain: true}}})
	return err == nil, err
}

// endWork stops all instances and executions of a runner. idle says that it found none.
func (d *Drainer) endWork(ctx context.Context, l *links.Link) (idle bool, _ error) {
	report, err := l.CountInstances(ctx)
	instances := report.GetSummary().GetLive()
	if err == nil && instances > 0 {
		err = l.StopAllInstances(ctx, report, ending.Drain, "the runner is drained")
	}
	if err != nil {
		return false, err
	}
	work, err := d.countLive(ctx, l.Name, true)
	return instances == 0 && work.live == 0, err
}

package containers

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"connectrpc.com/connect"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"

	"skerry.internal/client"
	"skerry.internal/internal/adapter/docker/internal/protocol"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/api/instancerecord"
	"skerry.internal/internal/base/pause"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// healthPoll is how late a change of health can be seen, after the first.
const healthPoll = 2 * time.Second

// watcher follows one run of a container, and renews its lease.
type watcher struct{ b *box }

func (w watcher) run(in *skerryv1.Instance) {
	b := w.b
	in, lapsed, err := w.awaitStop(in)
	if lapsed && (isGone(err) || in.GetEndCause() == ending.Timeout) {
		err = &instanceio.Fault{Cause: ending.Unreachable, Detail: "its --lease ran out while the listener could not renew it"}
	}
	if err == nil {
		err = w.checkEnd(in)
	}
	err = faults(w).blame(err)
	if b.ctx.Err() != nil {
		return
	}
	if err != nil {
		b.warn("container ended", err)
	}
	b.note(func(r *record) {
		r.Ending, r.Finished, r.ExitCode, r.OOMKilled = true, time.Now(), int(in.GetExitCode()), in.GetOomKilled()
		if in.GetStopped() != nil {
			r.Finished = in.Stopped.AsTime()
		}
		if err != nil {
			r.ExitCode, r.Error = cmp.Or(r.ExitCode, codeLost), protocol.Message(err)
		}
		if errors.As(err, &r.Fault) && r.Fault.Cause == ending.HostMemory {
			r.OOMKilled = true
		}
	})
	lifecycle(w).finish()
}

// checkEnd returns an error if the cluster has hit an instance, or if neither its main process nor a client has ended it.
func (w watcher) checkEnd(in *skerryv1.Instance) error {
	if fault := instanceio.FaultOfRun(in); fault != nil {
		return fault
	}
	// Fault has only the first one, which may be an earlier run's.
	if w.b.get().Stopping || in.ExitCode != nil && *in.ExitCode == 0 && in.Fault == nil {
		return nil
	}
	res, err := protocol.Call(w.b.ctx, w.b.t.cfg.API.Executions.GetExecution, &skerryv1.GetExecutionRequest{ExecutionId: in.MainExecution})
	v := res.GetExecution().GetVerdict()
	switch fault := instanceio.FaultOfVerdict(v); {
	case fault != nil:
		return fault
	case instanceio.IsOutage(err):
		return err
	case slices.Contains([]string{skerryv1.VerdictExited, skerryv1.VerdictSignaled, skerryv1.VerdictOOMKilled}, v.GetKind()):
		return nil
	}
	return errors.New("its instance was stopped: " + in.Detail)
}

// awaitStop gives up on an unreachable instance when its lease has ended.
// lapsed says that an outage may have kept the lease from being renewed.
func (w watcher) awaitStop(in *skerryv1.Instance) (_ *skerryv1.Instance, lapsed bool, _ error) {
	ctx, cfg := w.b.ctx, w.b.t.cfg
	seen, renewed, missed := time.Now(), time.Time{}, time.Time{}
	if in.State != "" { // it has just started
		renewed = seen
	}
	for instanceio.Started(in) == nil {
		if time.Since(renewed) > cfg.Lease/4 && w.renew(in.Id) {
			renewed = time.Now()
		}
		next, err := w.poll(in)
		if w.noteContact(err) {
			missed = time.Now()
		}
		lapsed = missed.After(renewed)
		switch {
		case err == nil:
			in, seen = next, time.Now()
			w.noteHealth(healthOf(in.Health), instanceio.Started(in) == nil)
		case isGone(err), !client.Temporary(err) && problem.Of(err) != nil && connect.CodeOf(err) != connect.CodeInternal:
			return nil, lapsed && time.Since(renewed) > cfg.Lease*3/4, err
		case time.Since(seen) > cfg.Lease || !pause.For(ctx, retryPause/4):
			return nil, true, &instanceio.Fault{Cause: ending.Unreachable, Detail: "its instance was unreachable for the whole --lease: " + protocol.Message(err)}
		}
	}
	return in, lapsed, nil
}

// noteContact takes the result of a poll.
func (w watcher) noteContact(err error) (unreachable bool) {
	unreachable = instanceio.IsOutage(err)
	if unreachable != w.b.get().unreachable {
		w.b.update(func(r *record) { r.unreachable = unreachable })
	}
	return unreachable
}

func (w watcher) renew(id string) bool {
	cfg := w.b.t.cfg
	_, err := cfg.API.Instances.UpdateInstance(w.b.ctx, connect.NewRequest(&skerryv1.UpdateInstanceRequest{InstanceId: id, TimeoutS: uint32(cfg.Lease.Seconds())}))
	if err != nil && !hasEnded(err) && !client.Temporary(err) {
		cfg.Warn("a container's lease was not renewed: " + protocol.Message(err))
	}
	return err == nil
}

func (w watcher) poll(in *skerryv1.Instance) (*skerryv1.Instance, error) {
	wait := min(time.Duration(longWaitMS)*time.Millisecond, w.b.t.cfg.Lease/4)
	if in.Health != nil || in.State == "" {
		wait = min(wait, healthPoll)
	}
	starting := instancerecord.AwaitsHealth(in)
	res, err := w.b.t.cfg.API.Instances.GetInstance(w.b.ctx, connect.NewRequest(
		&skerryv1.GetInstanceRequest{InstanceId: in.Id, WaitMs: new(uint32(wait.Milliseconds())), WaitHealthy: starting, WaitStopped: !starting}))
	if err != nil {
		return nil, err
	}
	return res.Msg.Instance, nil
}

func (w watcher) noteHealth(now *container.Health, running bool) {
	if now == nil {
		return
	}
	before := cmp.Or(w.b.get().Health, &container.Health{})
	w.b.update(func(r *record) { r.Health = now })
	if running && now.Status != before.Status {
		_ = w.b.save() // the next listener also asks for it
		w.b.event(events.ActionHealthStatus + ": " + events.Action(now.Status))
	}
}

func healthOf(h *skerryv1.InstanceHealth) *container.Health {
	if h == nil {
		return nil
	}
	health := &container.Health{Status: container.HealthStatus(h.State), FailingStreak: int(h.Failures), Log: []*container.HealthcheckResult{}}
	if h.Checked != nil {
		health.Log = append(health.Log, &container.HealthcheckResult{Start: h.Checked.AsTime(), End: h.Checked.AsTime(), ExitCode: int(h.ExitCode), Output: h.Output})
	}
	return health
}

package containers

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"connectrpc.com/connect"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"

	"skerry.internal/client"
	"skerry.internal/internal/adapter/docker/internal/protocol"
	"skerry.internal/internal/adapter/instanceio"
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
	in, err := w.awaitStop(in)
	if b.t.ctx.Err() != nil {
		return
	}
	if err == nil && !b.get().Stopping && w.wasCutOff(in) {
		err = errors.New("its instance was stopped: " + in.Detail)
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
	})
	lifecycle(w).finish()
}

// wasCutOff reports whether something other than its main process ended an instance.
func (w watcher) wasCutOff(in *skerryv1.Instance) bool {
	if in.ExitCode != nil && *in.ExitCode == 0 {
		return false
	}
	res, _ := protocol.Call(w.b.t.ctx, w.b.t.cfg.API.Executions.GetExecution, &skerryv1.GetExecutionRequest{ExecutionId: in.MainExecution})
	return !slices.Contains([]string{skerryv1.VerdictExited, skerryv1.VerdictSignaled, skerryv1.VerdictOOMKilled}, res.GetExecution().GetVerdict().GetKind())
}

// awaitStop gives up on an unreachable instance when its lease has ended.
func (w watcher) awaitStop(in *skerryv1.Instance) (*skerryv1.Instance, error) {
	ctx, cfg := w.b.t.ctx, w.b.t.cfg
	seen, renewed := time.Now(), time.Time{}
	if in.State != "" { // it has just started
		renewed = seen
	}
	for instanceio.Started(in) == nil {
		if time.Since(renewed) > cfg.Lease/4 && w.renew(in.Id) {
			renewed = time.Now()
		}
		next, err := w.poll(in)
		switch {
		case err == nil:
			in, seen = next, time.Now()
			w.noteHealth(healthOf(in.Health), instanceio.Started(in) == nil)
		case isGone(err), !client.Temporary(err) && problem.Of(err) != nil && connect.CodeOf(err) != connect.CodeInternal:
			return nil, err
		case time.Since(seen) > cfg.Lease || !pause.For(ctx, retryPause/4):
			return nil, fmt.Errorf("its instance was unreachable for the whole --lease: %w", err)
		}
	}
	return in, nil
}

func (w watcher) renew(id string) bool {
	cfg := w.b.t.cfg
	_, err := cfg.API.Instances.UpdateInstance(w.b.t.ctx, connect.NewRequest(&skerryv1.UpdateInstanceRequest{InstanceId: id, TimeoutS: uint32(cfg.Lease.Seconds())}))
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
	res, err := w.b.t.cfg.API.Instances.GetInstance(w.b.t.ctx, connect.NewRequest(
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

package containers

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/api/types/network"

	"skerry.internal/internal/adapter/docker/internal/hostmounts"
	"skerry.internal/internal/adapter/docker/internal/protocol"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/base/retry"
	"skerry.internal/internal/linux/linuxsignal"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Docker's exit codes for a container that did not start, and for one whose end nobody saw.
const codeNotStarted, codeLost = 128, 255

// restartBackoff is Docker's. A run that lasts for stableRun resets it.
var restartBackoff = retry.Backoff{First: 100 * time.Millisecond, Max: time.Minute}

const stableRun = 10 * time.Second

// lifecycle changes a container's state.
type lifecycle struct{ b *box }

// start does nothing unless the container is in one of the states. It continues if its client leaves,
// unless it has had to wait.
func (l lifecycle) start(ctx context.Context, from ...container.ContainerState) (started bool, err error) {
	b := l.b
	b.busy.Lock()
	defer b.busy.Unlock()
	r := b.get()
	if r.removed {
		return false, missing(b.id)
	}
	if !slices.Contains(from, r.Status) {
		return false, nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	b.update(func(r *record) {
		b.abort, r.Stopping, r.Signaled = cancel, false, false
		if r.Status != container.StateRestarting {
			r.Restarts, r.quickRestarts = 0, 0
		}
	})
	began := time.Now()
	in, err := l.launch(ctx, r)
	if took := time.Since(began); err == nil && took > slowStart && clientOf(ctx).Err() != nil {
		err = &instanceio.Fault{Cause: ending.NoCapacity, Detail: fmt.Sprintf("the client left during a start that took %v", took.Round(time.Second))}
	}
	err = l.conclude(in, err)
	return err == nil, err
}

// conclude records the result of a start.
func (l lifecycle) conclude(in *skerryv1.Instance, err error) error {
	if err == nil && instanceio.Started(in) != nil {
		err = l.checkMainRan(in)
	}
	if err != nil {
		if fault := instanceio.FaultOfRun(in); fault != nil {
			err = fault
		}
		err = faults(l).blame(err) // before a failed instance is deleted
		l.failed(in, err)
		return protocol.Final(err)
	}
	l.began(in)
	return nil
}

func (l lifecycle) launch(ctx context.Context, r *record) (*skerryv1.Instance, error) {
	i := instance(l)
	if err := wiring(l).apply(ctx); err != nil {
		return nil, err
	}
	if err := l.openPorts(wantedPorts(l.b.get())); err != nil {
		return nil, err
	}
	if !r.Held && r.StartKey != "" && r.Instance == "" { // the earlier listener's call may yet have arrived
		id, err := i.id(ctx)
		if err != nil {
			return nil, err
		}
		if id != "" {
			return i.settle(ctx, &skerryv1.Instance{Id: id, State: skerryv1.InstanceStarting})
		}
	}
	l.b.update(func(r *record) { r.StartKey = cmp.Or(r.StartKey, protocol.NewID()) })
	if err := l.b.save(); err != nil {
		return nil, err
	}
	return i.boot(ctx, forMain)
}

func (l lifecycle) openPorts(wanted network.PortMap) (err error) {
	var bound network.PortMap
	l.b.ports, bound, err = openPorts(wanted)
	l.b.update(func(r *record) { r.Ports = bound })
	return err
}

// checkMainRan tells a main process that has already ended from one that did not start.
func (l lifecycle) checkMainRan(in *skerryv1.Instance) error {
	if in.MainExecution == "" {
		return instanceio.Started(in)
	}
	if code := in.GetExitCode(); code < 126 || code > codeNotStarted {
		return nil
	}
	res, err := protocol.Call(l.b.ctx, l.b.t.cfg.API.Executions.GetExecution, &skerryv1.GetExecutionRequest{ExecutionId: in.MainExecution})
	if v := res.GetExecution().GetVerdict(); v.GetKind() == skerryv1.VerdictStartFailed {
		return invalid("%s", startFailure(v))
	}
	return err
}

func (l lifecycle) failed(in *skerryv1.Instance, cause error) {
	b := l.b
	b.ports.close()
	if b.ctx.Err() != nil {
		return // the next listener finds out
	}
	instance{b}.halt()
	b.note(func(r *record) {
		r.StartKey = ""
		r.ExitCode, r.Error, r.Ports = int(cmp.Or(in.GetExitCode(), codeNotStarted)), protocol.Message(cause), nil
		if in.GetMainExecution() != "" {
			r.Runs = append(r.Runs, in.MainExecution)
		}
		if r.Status == container.StateRestarting {
			r.Status = container.StateExited
		}
	})
	if len(b.get().Binds) > 0 {
		_ = copyBack(b) // the record has the failure
	}
	links(l).end()
	b.note(func(r *record) { r.ends++ })
	l.autoRemove()
}

func (l lifecycle) began(in *skerryv1.Instance) {
	l.b.note(func(r *record) {
		r.StartKey = ""
		r.Runs, r.Status, r.Started = append(r.Runs, in.MainExecution), container.StateRunning, in.Started.AsTime()
		r.previousCode, r.Uncopied, r.Fault, r.unreachable = r.ExitCode, nil, nil, false
		r.ExitCode, r.OOMKilled, r.Error, r.Health = 0, false, "", healthOf(in.Health)
		r.Address, _ = netip.ParseAddr(in.Address) // only a member has one
	})
	l.b.networkEvents(events.ActionConnect)
	l.b.event(events.ActionStart)
	l.b.servePorts(in.Id)
	followHostPorts(l.b)
	go watcher(l).run(in)
}

// recover continues what an earlier listener was doing.
func (l lifecycle) recover() {
	b, r := l.b, l.b.get()
	defer wiring(l).recover()
	switch {
	case r.Ending:
		go l.finish()
	case r.live():
		if err := l.reopenPorts(r); err != nil {
			b.warn("ports are published again as soon as they are free", errors.Unwrap(err))
		}
		go recoverHostPorts(b)
		go watcher(l).run(&skerryv1.Instance{Id: r.Instance})
	case r.Requested:
		b.busy.Lock()
		go func() {
			defer b.busy.Unlock()
			if err := l.recoverStart(r); err != nil && !isGone(err) {
				b.warn("container not checked", err)
			}
		}()
	}
}

// recoverStart adopts a run that was not recorded, so that it is not started again.
func (l lifecycle) recoverStart(r *record) error {
	i, ctx := instance(l), l.b.ctx
	id, err := i.id(ctx)
	if id == "" {
		return err
	}
	in := &skerryv1.Instance{Id: id, State: skerryv1.InstanceStarting}
	if !r.Held {
		if in, err = i.settle(ctx, in); err != nil {
			return err
		}
	}
	if in.MainExecution != "" && !slices.Contains(r.Runs, in.MainExecution) {
		err = l.openPorts(wantedPorts(r))
		l.began(in)
		return err
	}
	if r.StartKey != "" {
		portErr := l.openPorts(wantedPorts(r))
		return errors.Join(portErr, l.conclude(i.boot(ctx, forMain)))
	}
	i.rest()
	if len(r.Runs) > 0 {
		l.afterEnd()
	}
	return nil
}

// finish copies the bind mounts back, and only then lets clients see that the container has ended.
func (l lifecycle) finish() {
	b := l.b
	b.busy.Lock()
	defer b.busy.Unlock()
	b.ports.close()
	hostPaths(l).refresh()
	if r := b.get(); !r.removed && len(r.Binds) > 0 {
		_ = copyBack(b) // the record has the failure
		if b.ctx.Err() != nil {
			return
		}
	}
	links(l).end()
	if b.get().OOMKilled {
		b.event(events.ActionOOM)
	}
	b.networkEvents(events.ActionDisconnect)
	b.event(events.ActionDie, "exitCode", strconv.Itoa(b.get().ExitCode))
	b.note(func(r *record) {
		r.Ending, r.Status, r.Ports = false, container.StateExited, nil
		if r.Finished.Sub(r.Started) >= stableRun {
			r.quickRestarts = 0
		}
		if r.shouldRestart() {
			r.Status = container.StateRestarting
			r.Restarts++
			r.quickRestarts++
		}
		r.ends++
	})
	l.afterEnd()
}

func (r *record) shouldRestart() bool {
	p := r.HostConfig.RestartPolicy
	if r.Stopping || r.Signaled || r.Error != "" || p.IsNone() {
		return false
	}
	return !p.IsOnFailure() || r.ExitCode != 0 && (p.MaximumRetryCount == 0 || r.Restarts < p.MaximumRetryCount)
}

// afterEnd applies the restart policy, whose delay doubles as Docker's does.
func (l lifecycle) afterEnd() {
	r := l.b.get()
	if r.Status != container.StateRestarting {
		l.autoRemove()
		return
	}
	delay := restartBackoff.Delay(max(r.quickRestarts, 1)) // a new listener has counted none
	time.AfterFunc(delay, func() {
		if _, err := l.start(l.b.ctx, container.StateRestarting); err != nil && !l.b.get().removed {
			l.b.warn("container not restarted", err)
		}
	})
}

// autoRemove leaves only a container with files that the client lacks. docker run would wait for ever for another.
func (l lifecycle) autoRemove() {
	if r := l.b.get(); !r.HostConfig.AutoRemove || r.restarting || r.Uncopied != nil {
		return
	}
	if err := instance(l).delete(l.b.ctx); err != nil {
		l.b.warn("instance not deleted; its runner will do that later", err)
	}
	if l.b.ctx.Err() == nil {
		removeAnonymous(l.b.ctx, l.b)
		l.forget()
	}
}

// stop returns when the container has ended. It also ends a start or a restart in flight.
func (l lifecycle) stop(ctx context.Context, req *skerryv1.StopInstanceRequest) (stopped bool, err error) {
	b := l.b
	b.update(func(*record) { b.abort() })
	b.busy.Lock()
	r := b.get()
	b.note(func(r *record) {
		r.Stopping = true
		if r.Status == container.StateRestarting {
			r.Status = container.StateExited
		}
	})
	b.busy.Unlock()
	if !r.live() {
		return r.Status == container.StateRestarting, nil
	}
	if !r.Ending {
		req.InstanceId = r.Instance
		b.event(events.ActionKill, "signal", strconv.Itoa(linuxsignal.Number(cmp.Or(req.Signal, r.stopSignal()))))
		if _, err := protocol.Call(ctx, b.t.cfg.API.Instances.StopInstance, req); err != nil && !hasEnded(err) {
			return false, err
		}
	}
	_, err = b.awaitEnd(ctx, r)
	return true, err
}

func (l lifecycle) kill(ctx context.Context) (bool, error) {
	return l.stop(ctx, &skerryv1.StopInstanceRequest{Signal: "SIGKILL", TimeoutS: new(uint32(0))})
}

func (l lifecycle) remove(ctx context.Context, force bool) error {
	return removal{kill: force, volumes: true}.apply(ctx, l.b)
}

func (l lifecycle) forget() {
	b := l.b
	hostmounts.GrantOf(b.id).Remove()
	b.endForwards()
	b.event(events.ActionDestroy)
	b.note(func(r *record) {
		r.removed = true
		delete(b.t.byID, b.id)
	})
	time.AfterFunc(keepExecs, func() { b.t.dropExecs(func(e *exec) bool { return e.b == b }) })
}

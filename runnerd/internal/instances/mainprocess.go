package instances

import (
	"cmp"
	"context"
	"errors"
	"time"

	"skerry.internal/internal/api/rootmode"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/live"
	"skerry.internal/runnerd/internal/supervised"
	"skerry.internal/runnerd/journal"
	"skerry.internal/sandbox/supervisor"
)

const (
	// recordWait limits a stop's wait for the main execution's final record, which a full disk delays.
	recordWait = 5 * time.Second
	// keepExited is how long an ephemeral instance stays after its main process has ended. A caller
	// can read the exit code meanwhile, and a repeated start finds its key.
	keepExited = time.Minute
)

// mainProcess starts an instance's main process and records its end. Its methods do nothing if there is none.
type mainProcess struct{ x *Instance }

// reset forgets the previous run. It needs the Manager's lock.
func (p mainProcess) reset() {
	s := p.x.status
	p.x.Main.Previous, p.x.Main.Released = cmp.Or(s.MainExecution, p.x.Main.Previous), time.Time{}
	p.x.Main.Execution, s.MainExecution, s.ExitCode, s.OomKilled = "", "", nil, false
}

// reserve chooses the execution's id, which must be durable before start. It needs the Manager's lock.
func (p mainProcess) reserve() {
	if x := p.x; x.status.Spec.Main != nil && !x.Main.Held {
		x.Main.Execution = x.m.cfg.IDs.Next(ids.Execution)
	}
}

// recover finds out whether an earlier daemon has submitted the execution. In doubt, it has.
func (p mainProcess) recover(ctx context.Context) (submitted bool) {
	x := p.x
	if x.Main.Execution == "" {
		return false
	}
	if _, err := x.m.cfg.Records.Journal.Execution(ctx, x.Main.Execution); !errors.Is(err, journal.ErrNotFound) {
		x.status.MainExecution = x.Main.Execution
	}
	return x.status.MainExecution != ""
}

// execution returns nil unless it has been submitted and has no final record.
func (p mainProcess) execution() *live.Execution {
	var id string
	p.x.update(func() { id = p.x.status.MainExecution })
	return p.x.m.cfg.Executions.Find(id)
}

// start runs the process, unless that was done before, and waits until its program runs.
// It returns false if the instance or the daemon is about to stop.
func (p mainProcess) start(r *run) bool {
	x, status := p.x, p.x.Status()
	held := false
	x.update(func() { held = x.Main.Held })
	if status.Spec.Main == nil || held {
		return true
	}
	ctx, cancel := r.process.UntilStopped(r.alive)
	defer cancel()
	if status.MainExecution == "" && !r.stopping() {
		err := p.submit(ctx, status)
		if refusal, ok := errors.AsType[*problem.Error](err); ok && refusal.Reason == problem.ShuttingDown {
			return false // the next daemon submits it
		}
		if err != nil && ctx.Err() == nil {
			p.giveUp(r.startProblem(err))
			return false
		}
	}
	withDevices := status.Spec.Main.Npu > 0
	if withDevices && status.State == skerryv1.InstanceStarting {
		x.update(func() { x.status.Detail = "waiting for devices" })
	}
	if e := p.execution(); e != nil && awaitExec(ctx, e) {
		return true
	}
	// The supervisor stops the instance only after a process that reached it.
	if final := p.final(ctx); ctx.Err() == nil && !reached(final, withDevices) {
		p.giveUp(final.GetVerdict().GetDetail())
	}
	return false
}

// reached is false in doubt. A command with devices has a pid before it starts.
func reached(final *skerryv1.Execution, withDevices bool) bool {
	if !withDevices {
		return final.GetPid() != 0
	}
	kind := final.GetVerdict().GetKind()
	return kind == skerryv1.VerdictExited || kind == skerryv1.VerdictSignaled || kind == skerryv1.VerdictOOMKilled
}

func (p mainProcess) giveUp(why string) {
	if p.x.m.ctx.Err() == nil {
		p.x.requestStop(supervised.Stop{Cause: causeExited, Reason: "its main process could not start: " + why, Kill: true})
	}
}

func (p mainProcess) submit(ctx context.Context, status *skerryv1.Instance) error {
	x := p.x
	var own live.Launch
	var main Main
	x.update(func() { own, main = x.Launch, x.Main })
	in := *own.Instance
	in.Main, in.OneID = &main.Stop, status.RootMode == rootmode.Single
	// Cleanup, because the instance was admitted, and must resume on a full disk for its files to be deleted.
	l := live.Launch{Argv: main.Argv, Env: main.Env, Input: main.Input, Instance: &in, Concurrent: true, Cleanup: true,
		Network: own.Network, Direct: own.Direct, Networks: own.Networks, Resources: own.Resources, WaitForReader: status.Spec.Main.WaitForReader,
		Devices: main.Devices, KillOnExit: main.Devices != nil}
	chooseSandbox(&l, own)
	record := &skerryv1.Execution{Id: main.Execution, Agent: x.agent, Runner: status.Runner,
		Interactive: l.Input != nil, Terminal: l.Input != nil && l.Input.Terminal != nil,
		Command: &skerryv1.Command{Argv: l.Argv, Instance: x.id, User: in.User, Concurrent: true, Network: l.Network}}
	id, err := x.m.cfg.Submit(ctx, x.workspace, record, l, status.Spec.Main)
	x.update(func() { x.status.MainExecution = id })
	return err
}

func awaitExec(ctx context.Context, e *live.Execution) bool {
	select {
	case <-e.Process.Started():
		return supervisor.MainProcess{Handle: e.Process.Handle()}.AwaitExec(ctx)
	case <-e.Done:
	case <-ctx.Done():
	}
	return false
}

// final waits for the execution's final record. It returns nil if there is none, or ctx ends first.
func (p mainProcess) final(ctx context.Context) *skerryv1.Execution {
	if e := p.execution(); e != nil {
		select {
		case <-e.Done:
			return e.Record()
		case <-ctx.Done():
			return nil
		}
	}
	record, _ := p.x.m.cfg.Records.Journal.Execution(ctx, p.x.Status().MainExecution)
	return record
}

// result returns the exit code, given the instance's verdict.
func (p mainProcess) result(exit supervisor.Exit) (code *int32, oomKilled bool) {
	status := p.x.Status()
	if status.Spec.Main == nil {
		return nil, false
	}
	ctx, cancel := context.WithTimeout(p.x.m.ctx, recordWait)
	defer cancel()
	// Only the engine notices a kill in a cgroup that the whole runner shares.
	oomKilled = p.final(ctx).GetVerdict().GetKind() == skerryv1.VerdictOOMKilled
	switch {
	case exit.Main != nil:
		return new(int32(exit.Main.Code)), oomKilled || exit.Main.OOMKilled
	case status.MainExecution != "" && (exit.Kind == supervisor.KindLost || exit.Kind == ""):
		return new(int32(supervisor.CodeLost)), oomKilled
	}
	return new(int32(supervisor.CodeNotStarted)), false
}

// Package services runs the main processes and the health checks of instances. It calls the
// engine and the instances, and neither calls it.
//
// A main process is an execution that is submitted once the sandbox accepts commands. Its id is
// recorded before the sandbox exists, so the journal shows a later daemon whether to submit it.
// The supervisor sends its stop signal, stops the instance after it, and puts its exit code into
// the instance's verdict. None of that needs the daemon, or depends on when it was submitted.
// A held one gets its id from the resume that releases it, in the same write as that call's key.
// One with devices runs in a second sandbox, whose supervisor reports its end to the instance's.
package services

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/api/instancerecord"
	"skerry.internal/internal/base/pause"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/instance/healthcheck"
	"skerry.internal/runnerd/internal/instance/instances"
	"skerry.internal/runnerd/internal/instance/instancestate"
	"skerry.internal/sandbox/supervisor"
)

// Processes runs programs in instances. Engine implements it.
type Processes interface {
	// Submit accepts the main process under the id in the instance's record.
	Submit(context.Context, *instances.Instance) error
	// AwaitExec waits until its program runs. If it ends first, there may be a final record.
	AwaitExec(ctx context.Context, id string) (runs bool, final *skerryv1.Execution)
	Check(context.Context, *instances.Run, *healthcheck.Check) (healthcheck.Result, error)
}

// Start serves the Manager's runs. Call stop after the Manager's Close.
func Start(m *instances.Manager, p Processes, log *slog.Logger) (stop func()) {
	var wg sync.WaitGroup
	ctx, cancel := context.WithCancel(context.Background())
	wg.Go(func() {
		for {
			select {
			case run := <-m.Offers():
				wg.Go(func() { run.Serve(service{run, p, log}.serve) })
			case <-ctx.Done():
				return
			}
		}
	})
	return func() {
		cancel()
		wg.Wait()
	}
}

// service is the main process and the health check of one run.
type service struct {
	run       *instances.Run
	processes Processes
	log       *slog.Logger
}

func (s service) serve(ctx context.Context) {
	x := s.run.Instance
	r := x.Until(ctx, (*instancestate.Record).Released)
	if r == nil || !r.Continues() || r.Status.Spec.Main != nil && !s.startMain(ctx, r) {
		return
	}
	for r.Check != nil && ctx.Err() == nil {
		if checking := x.Until(ctx, (*instancestate.Record).Checks); checking != nil {
			s.monitor(ctx, checking)
		}
	}
}

// startMain runs the process, unless an earlier daemon has, and waits until its program runs.
// It returns false if the instance or the daemon is about to stop.
func (s service) startMain(ctx context.Context, r *instancestate.Record) bool {
	x := s.run.Instance
	if r.Status.MainExecution == "" {
		err := s.processes.Submit(ctx, x)
		if refusal, ok := errors.AsType[*problem.Error](err); ok && refusal.Reason == problem.ShuttingDown {
			return false // the next daemon submits it
		}
		if err != nil {
			s.giveUp(ctx, s.run.StartProblem(err))
			return false
		}
		x.Note(instancestate.MainSubmitted{})
	}
	withDevices := r.Status.Spec.Main.Npu > 0
	if withDevices {
		x.Note(instancestate.Waiting{Detail: "waiting for devices"})
	}
	runs, final := s.processes.AwaitExec(ctx, r.Main.Execution)
	switch {
	case runs:
		x.Note(instancestate.MainRunning{})
	case !reached(final, withDevices): // the supervisor stops the instance only after a process that reached it
		s.giveUp(ctx, final.GetVerdict().GetDetail())
	}
	return runs
}

// reached is false in doubt. A command with devices has a pid before it starts.
func reached(final *skerryv1.Execution, withDevices bool) bool {
	if !withDevices {
		return final.GetPid() != 0
	}
	kind := final.GetVerdict().GetKind()
	return kind == skerryv1.VerdictExited || kind == skerryv1.VerdictSignaled || kind == skerryv1.VerdictOOMKilled
}

func (s service) giveUp(ctx context.Context, why string) {
	if ctx.Err() == nil {
		s.run.Instance.Note(instancestate.Stop{Cause: ending.Exited, Reason: "its main process could not start: " + why, Kill: true})
	}
}

// monitor runs checks until the instance is frozen or stops. That discards the check in flight.
func (s service) monitor(ctx context.Context, r *instancestate.Record) {
	x, freezes := s.run.Instance, r.Run.Freezes
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		defer cancel()
		x.Until(ctx, func(now *instancestate.Record) bool { return !now.Checks() || now.Run.Freezes != freezes })
	}()
	started := cmp.Or(r.Main.Released, r.Status.Started.AsTime())
	lastPassed := started
	for pause.For(ctx, r.Check.Delay(x.Record().Status.Health, time.Since(started))) {
		age := time.Since(started)
		result, err := s.processes.Check(ctx, s.run, r.Check)
		if err == nil && ctx.Err() == nil {
			before := x.Record().Status.Health
			health := r.Check.Next(before, age, result)
			if result.Code == 0 {
				lastPassed = time.Now()
			}
			// A client can give up as soon as it sees the new state, so the annotation comes first.
			if health.State == instancerecord.Unhealthy && before.GetState() != instancerecord.Unhealthy {
				instances.NoteUnhealthy(x, lastPassed)
			}
			err = x.Apply(ctx, instancestate.Checked{Health: health, Freezes: freezes})
		}
		if err != nil && ctx.Err() == nil && !errors.Is(err, supervisor.ErrNotRunning) {
			s.log.WarnContext(ctx, "health check not run or not recorded", "instance", x.ID(), "err", err)
		}
	}
}

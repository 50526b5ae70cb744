package execution

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/linux/exitcause"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/runnerd/internal/exec/supervised"
	"skerry.internal/sandbox/supervisor"
)

const stdinFile = "stdin"

func (e *Engine) start(x *live.Execution) error {
	began := time.Now()
	return x.Process.Start(e.ctx, e.Logs.dir(x.ID), func(ctx context.Context, dir string, spec supervisor.Spec) (*supervisor.Handle, error) {
		if err := addInput(dir, &x.Launch, &spec); err != nil {
			return nil, err
		}
		e.step("input written")
		h, err := x.Plan.Starter.Spawn(ctx, dir, spec)
		if err != nil {
			return nil, err
		}
		e.metrics.launch.Observe(time.Since(began).Seconds())
		// This precedes Process.Started, so that no reader of its log finds it queued.
		x.Update(func(r *skerryv1.Execution) {
			r.State, r.Times.Started = skerryv1.StateRunning, timestamppb.New(e.cfg.Now())
		})
		return h, nil
	})
}

func addInput(dir string, l *Launch, spec *supervisor.Spec) error {
	spec.Input = l.Input
	if len(l.Stdin) == 0 {
		return nil
	}
	spec.Stdin = stdinFile
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, stdinFile), l.Stdin, 0o600)
}

// notStarted is the verdict for an error of start. Only a refusal's text reaches the agent.
func (e *Engine) notStarted(x *live.Execution, err error) supervisor.Exit {
	if errors.Is(err, supervised.ErrStopped) {
		return cancelledBeforeStart(x)
	}
	e.log.Error("execution not started", "execution", x.ID, "err", err)
	exit := supervisor.Exit{Kind: supervisor.KindStartFailed, Detail: "the runner could not start the supervisor", Ended: e.cfg.Now()}
	if refused, ok := errors.AsType[*RefusedError](err); ok {
		exit.Detail = refused.Detail
	}
	if errors.Is(err, supervisor.ErrNotRunning) {
		exit.Cause = exitcause.NoSupervisor
	}
	return exit
}

func cancelledBeforeStart(x *live.Execution) supervisor.Exit {
	stop, _ := x.Process.StopRequest()
	if stop.Reason == "" && x.Fenced() {
		stop.Cause, stop.Reason = ending.Fenced, "fenced: the workspace was assigned to another runner"
	}
	detail := "cancelled before it started"
	if stop.Reason != "" {
		detail += ": " + stop.Reason
	}
	return supervisor.Exit{Kind: supervisor.KindCancelled, Cause: stop.Cause, Detail: detail}
}

// forgetInputs removes what was needed to start the command, which may hold secrets.
func (e *Engine) forgetInputs(x *live.Execution) {
	dir := e.Logs.dir(x.ID)
	x.Process.Forget(dir)
	if len(x.Launch.Stdin) == 0 {
		return
	}
	// The supervisor made this file read-only, so only root could truncate it.
	if err := os.Remove(filepath.Join(dir, stdinFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		e.log.Warn("input not removed", "execution", x.ID, "err", err)
	}
}

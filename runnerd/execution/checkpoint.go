package execution

import (
	"context"
	"errors"
	"sync"
	"time"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/runnerd/workspace"
)

// checkpoints commits at x's interval until stop is called. The interval runs
// from the end of one checkpoint, so a slow one cannot monopolize the workspace.
func (e *Engine) checkpoints(x *live.Execution) (stop func()) {
	if x.Launch.CheckpointEvery <= 0 {
		return func() {}
	}
	ctx, cancel := context.WithCancel(e.ctx)
	var loop sync.WaitGroup
	loop.Go(func() {
		for {
			select {
			case <-time.After(x.Launch.CheckpointEvery):
				e.checkpoint(ctx, x)
			case <-ctx.Done():
				return
			}
		}
	})
	return func() { cancel(); loop.Wait() }
}

// crowding says why x's agent may not add to the disk now, or returns "".
func crowding(ctx context.Context, workspaces *workspace.Manager, x *live.Execution) string {
	var refused *problem.Error
	if err := workspaces.Admit(ctx, x.Agent); !x.Launch.Cleanup && errors.Is(err, workspace.ErrCrowding) && errors.As(err, &refused) {
		return refused.Message + "; " + refused.Remedy
	}
	return ""
}

func (e *Engine) checkpoint(ctx context.Context, x *live.Execution) {
	if why := crowding(ctx, e.workspaces, x); why != "" {
		x.Update(func(r *skerryv1.Execution) { r.Problem = "checkpoints are paused: " + why })
		return
	}
	lock := x.Workspace.LockCommits()
	defer lock.Release()
	if lock.Wait(ctx) != nil {
		return
	}
	snapshot, err := x.Workspace.Checkpoint(ctx, x.ID)
	if err == nil {
		x.Update(func(r *skerryv1.Execution) { r.Checkpoint, r.Problem = snapshot, "" })
	} else if ctx.Err() == nil {
		e.log.Error("checkpoint failed", "execution", x.ID, "err", err)
		e.metrics.commitFailures.Inc()
		x.Update(func(r *skerryv1.Execution) { r.Problem = "the last checkpoint failed: " + workspace.CommitCause(err) })
	}
}

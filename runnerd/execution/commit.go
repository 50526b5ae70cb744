package execution

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"time"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/workspace"
	"skerry.internal/sandbox/supervisor"
)

// complete commits and records an execution's end. No other commit comes between
// the two, so that after a crash the latest commits still name the execution.
func (e *Engine) complete(x *live, exit supervisor.Exit, freeSlot func()) {
	if x.w == nil {
		e.finish(x, exit, x.unchanged())
		return
	}
	lock := x.w.LockCommits()
	defer lock.Release()
	if lock.Position() > 0 { // its holder may be waiting for a repair
		freeSlot()
	}
	if lock.Wait(e.ctx) != nil {
		return
	}
	if in := x.launch.Instance; in != nil {
		if err := e.Instances.BeforeCommit(e.ctx, in.ID); err != nil {
			e.log.Warn("an instance's files in the workspace keep their owners", "instance", in.ID, "err", err)
		}
	}
	if committed, ok := e.commit(x, exit, freeSlot); ok {
		e.cfg.step("committed")
		e.finish(x, overQuota(exit, committed), committed)
	}
}

// commit retries until it succeeds or the engine closes. Between tries the
// workspace waits for a repair; that may take long, so that it gives the slot
// back first: a few such workspaces must not keep all others waiting.
func (e *Engine) commit(x *live, exit supervisor.Exit, freeSlot func()) (workspace.Committed, bool) {
	id := x.record.Id
	if b := x.launch.Build; b != nil && !b.Writes {
		x.w.Running.Remove(id)
		return x.w.Unchanged(), true
	} else if b != nil && b.Cache != "" {
		tree := x.w.Tree()
		_ = os.Rename(filepath.Join(tree, b.Cache), filepath.Join(filepath.Dir(tree), b.Cache)) // there may be none
	}
	for {
		c, err := x.w.Commit(e.ctx, "execution:"+id)
		if err == nil {
			x.w.Running.Remove(id)
			span, err := x.w.SpanOf(context.WithoutCancel(e.ctx), id)
			if err != nil {
				e.log.Warn("changes before the last commit not listed", "execution", id, "err", err)
				c.Changes.Truncated = true
			}
			x.update(func(r *skerryv1.Execution) {
				r.Overlapping, r.Checkpoint = span.Overlapping, cmp.Or(r.Checkpoint, span.Checkpoint)
			})
			c.Changes = cmp.Or(span.Changes, c.Changes)
			return c, true
		}
		if e.ctx.Err() != nil {
			return c, false
		}
		e.metrics.commitFailures.Inc()
		if x.launch.follows() { // nobody could repair its copy, and its gang waits
			e.log.Error("files of a rank not kept", "execution", id, "err", errors.Join(err, x.w.Clear(), x.w.MakeTree()))
			x.w.Running.Remove(id)
			return workspace.Committed{}, true
		}
		x.update(func(r *skerryv1.Execution) {
			cause := workspace.CommitCause(err)
			r.Problem = "the command ended (" + string(exit.Kind) + ") but its workspace could not be committed: " + cause + "; " + workspace.RepairRemedy(cause)
		})
		freeSlot()
		if !x.w.AwaitRepair(e.ctx) {
			return c, false
		}
	}
}

// checkpoints commits at x's interval until stop is called. The interval runs
// from the end of one checkpoint, so a slow one cannot monopolize the workspace.
func (e *Engine) checkpoints(x *live) (stop func()) {
	if x.launch.CheckpointEvery <= 0 {
		return func() {}
	}
	ctx, cancel := context.WithCancel(e.ctx)
	var loop sync.WaitGroup
	loop.Go(func() {
		for {
			select {
			case <-time.After(x.launch.CheckpointEvery):
				e.checkpoint(ctx, x)
			case <-ctx.Done():
				return
			}
		}
	})
	return func() { cancel(); loop.Wait() }
}

// crowding says why x's agent may not add to the disk now, or returns "".
func crowding(ctx context.Context, workspaces *workspace.Manager, x *live) string {
	var refused *problem.Error
	if err := workspaces.Admit(ctx, x.record.Agent); !x.launch.Cleanup && errors.Is(err, workspace.ErrCrowding) && errors.As(err, &refused) {
		return refused.Message + "; " + refused.Remedy
	}
	return ""
}

func (e *Engine) checkpoint(ctx context.Context, x *live) {
	if why := crowding(ctx, e.workspaces, x); why != "" {
		x.update(func(r *skerryv1.Execution) { r.Problem = "checkpoints are paused: " + why })
		return
	}
	lock := x.w.LockCommits()
	defer lock.Release()
	if lock.Wait(ctx) != nil {
		return
	}
	snapshot, err := x.w.Checkpoint(ctx, x.record.Id)
	if err == nil {
		x.update(func(r *skerryv1.Execution) { r.Checkpoint, r.Problem = snapshot, "" })
	} else if ctx.Err() == nil {
		e.log.Error("checkpoint failed", "execution", x.record.Id, "err", err)
		e.metrics.commitFailures.Inc()
		x.update(func(r *skerryv1.Execution) { r.Problem = "the last checkpoint failed: " + workspace.CommitCause(err) })
	}
}

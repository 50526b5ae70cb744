package live

import (
	"cmp"
	"context"
	"log/slog"

	"github.com/prometheus/client_golang/prometheus"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/workspace"
	"skerry.internal/sandbox/supervisor"
)

// WorkspaceFiles are the ordinary Files: a snapshot of the execution's workspace.
type WorkspaceFiles struct {
	Execution *Execution
	// FreeSlot is called before a wait for a repair, so that a few broken workspaces do not block all others.
	FreeSlot func()
	Failures prometheus.Counter
	Log      *slog.Logger
}

// Lock implements Files.
func (f WorkspaceFiles) Lock(ctx context.Context) (unlock func(), ok bool) {
	lock := f.Execution.Workspace.LockCommits()
	if lock.Position() > 0 { // its holder may be waiting for a repair
		f.FreeSlot()
	}
	return lock.Release, lock.Wait(ctx) == nil
}

// Commit implements Files. After a failure, it waits for a repair and tries again.
func (f WorkspaceFiles) Commit(ctx context.Context, exit supervisor.Exit) (workspace.Committed, bool) {
	for {
		c, err := f.Try(ctx)
		if err == nil || ctx.Err() != nil {
			return c, err == nil
		}
		cause := workspace.CommitCause(err)
		f.Execution.Update(func(r *skerryv1.Execution) {
			r.Problem = "the command ended (" + string(exit.Kind) + ") but its workspace could not be committed: " + cause + "; " + workspace.RepairRemedy(cause)
		})
		f.FreeSlot()
		if !f.Execution.Workspace.AwaitRepair(ctx) {
			return c, false
		}
	}
}

// Try makes one attempt to commit.
func (f WorkspaceFiles) Try(ctx context.Context) (workspace.Committed, error) {
	x := f.Execution
	c, err := x.Workspace.Commit(ctx, "execution:"+x.ID)
	if err != nil {
		if ctx.Err() == nil {
			f.Failures.Inc()
		}
		return c, err
	}
	x.Workspace.Running.Remove(x.ID)
	span, err := x.Workspace.SpanOf(context.WithoutCancel(ctx), x.ID)
	if err != nil {
		f.Log.WarnContext(ctx, "changes before the last commit not listed", "execution", x.ID, "err", err)
		c.Changes.Truncated = true
	}
	x.Update(func(r *skerryv1.Execution) {
		r.Overlapping, r.Checkpoint = span.Overlapping, cmp.Or(r.Checkpoint, span.Checkpoint)
	})
	c.Changes = cmp.Or(span.Changes, c.Changes)
	return c, nil
}

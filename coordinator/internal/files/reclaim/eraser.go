package reclaim

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	eraseRetry   = 5 * time.Second
	eraseTimeout = time.Hour
	// moveGrace is how long a due deletion waits for a move of its workspace.
	moveGrace = 10 * time.Minute
)

// Eraser executes deletions after their undo period.
type Eraser struct {
	Store  statestore.Store
	Links  links.Directory
	Logger *slog.Logger
	// CollectUsage records a runner's usage, which an erased execution could no longer report.
	CollectUsage func(ctx context.Context, runner string) error
	// Holds reports whether a runner still holds commands of a workspace that wait, or run on a visit.
	Holds func(ctx context.Context, runner, workspace string) bool
}

// Erase is a leader's task. Its progress is in the state, so the next leader continues.
func (e *Eraser) Erase(ctx context.Context) {
	pool := &task.Pool{Size: links.MaxConcurrent, Retry: eraseRetry}
	defer pool.Wait()
	task.Every(ctx, time.Second, func() {
		for _, d := range e.Store.Read().Deletions() {
			if due(e.Store.Read(), d, e.Store.Now()) {
				d = e.execute(ctx, d)
			}
			for _, runner := range runnersOf(d) {
				if e.Links.Get(runner) != nil || e.Store.Read().Runner(runner) == nil {
					pool.Go(d.GetId()+" "+runner, func() error { return e.logged(ctx, d, runner, e.eraseOn(ctx, d, runner)) })
				}
			}
		}
	})
}

func due(view state.Reader, d *raftlogv1.Deletion, now time.Time) bool {
	late := now.Sub(d.GetDue().AsTime())
	if d.GetExecuted() || late < 0 {
		return false
	}
	moving := func(ws *raftlogv1.Workspace) bool { return ws.GetRestore() != nil }
	if d.GetKind() == skerryv1.DeletesBranch {
		return !moving(view.Workspace(view.Branch(d.GetTarget()).GetWorkspace()))
	}
	return late > moveGrace || !slices.ContainsFunc(view.DeletedWorkspaces(d), moving)
}

// execute returns the deletion's next record, which is nil if it has finished.
func (e *Eraser) execute(ctx context.Context, d *raftlogv1.Deletion) *raftlogv1.Deletion {
	_, err := e.Store.Apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_ExecuteDeletion{ExecuteDeletion: &raftlogv1.DeletionStep{Id: d.GetId(), InstanceRunners: instanceRunners(e.Store.Read(), e.Links, d)}}})
	if e.logged(ctx, d, "", err) == nil {
		e.Logger.InfoContext(ctx, "undo period ended", "deletion", d.GetId(), "kind", d.GetKind(), "target", d.GetTarget())
	}
	return e.Store.Read().Deletion(d.GetId())
}

func (e *Eraser) logged(ctx context.Context, d *raftlogv1.Deletion, runner string, err error) error {
	if err != nil && ctx.Err() == nil {
		e.Logger.WarnContext(ctx, "deletion will be retried", "deletion", d.GetId(), "runner", runner, "error", err)
	}
	return err
}

// eraseOn has a runner erase its part. A removed runner has nothing left to do.
func (e *Eraser) eraseOn(ctx context.Context, d *raftlogv1.Deletion, runner string) error {
	ctx, cancel := context.WithTimeout(ctx, eraseTimeout)
	defer cancel()
	if l := e.Links.Get(runner); l != nil {
		_ = e.CollectUsage(ctx, runner) // it logs failures, which must not prevent a deletion
		// Read again: once the deletion has finished, a purged name can have a new owner.
		for _, part := range e.Store.Read().Deletion(d.GetId()).GetErasures() {
			if part.GetRunner() != runner {
				continue
			}
			// Their records and logs would reach the home after the erasure, and stay there.
			if d.GetKind() != skerryv1.DeletesBranch && e.Holds(ctx, runner, part.GetWorkspace()) {
				return nil
			}
			if err := erase(ctx, l, d, part); err != nil {
				return err
			}
		}
		l.Assigned.Store(int32(len(e.Store.Read().WorkspacesOfRunner(runner))))
	} else if e.Store.Read().Runner(runner) != nil {
		return nil
	}
	_, err := e.Store.Apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_ConfirmErasure{ConfirmErasure: &raftlogv1.DeletionStep{Id: d.GetId(), Runner: runner}}})
	return err
}

package workspace

import (
	"context"
	"errors"
	"fmt"

	"connectrpc.com/connect"

	"skerry.internal/cas"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/files/arrival"
)

func fencedError(id string) *problem.Error {
	return problem.New(connect.CodeAborted, problem.Fenced, "ask the coordinator again; what this runner has of it is a branch, to be read and transferred from",
		"workspace %s was assigned to another runner", id)
}

// Fenced reports whether the workspace went on elsewhere, so that what is here
// is a branch: it is read, and what still ran when it was fenced commits its end,
// but nothing new is written.
func (w *Workspace) Fenced() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.state == skerryv1.WorkspaceFenced
}

// Open gives a workspace that this runner has, nil for one that it never had.
func (m *Manager) Open(id string) *Workspace {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.open[id]
}

// Fence makes the workspace a branch, since it goes on under epoch elsewhere. It
// reports false when this runner has it under that epoch or a later one itself.
// The fence is durable when it returns.
func (w *Workspace) Fence(ctx context.Context, epoch uint64) (bool, error) {
	w.mu.Lock()
	if w.epoch >= epoch {
		w.mu.Unlock()
		return false, nil
	}
	was := w.state
	w.state, w.detail = skerryv1.WorkspaceFenced, fmt.Sprintf("the workspace continued under epoch %d on another runner", epoch)
	detail := w.detail
	w.mu.Unlock()
	if was == skerryv1.WorkspaceFenced {
		return true, nil
	}
	if err := w.manager.journal.SetWorkspaceState(context.WithoutCancel(ctx), w.ID, skerryv1.WorkspaceFenced, detail); err != nil {
		return true, fmt.Errorf("fence workspace %s: %w", w.ID, err)
	}
	w.manager.log.Info("workspace fenced: it continues on another runner", "workspace", w.ID, "epoch", w.Epoch(), "fence", epoch)
	w.manager.publish(w)
	return true, nil
}

// origin is what the first commit goes on from.
func (w *Workspace) origin() cas.Commit {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.from
}

// Adopt makes an empty workspace what another runner's commit has, whose tree
// lies in the store, and goes on with its history. A zero commit makes it begin
// empty. The caller holds the lane. Adopting again does nothing.
func (w *Workspace) Adopt(ctx context.Context, from cas.Commit) error {
	_, err := w.AdoptArrived(ctx, from, Arrival{})
	return err
}

// AdoptArrived is Adopt for a handover. It describes the first thing that the directory had on the old runner and lacks here.
func (w *Workspace) AdoptArrived(ctx context.Context, from cas.Commit, a Arrival) (lacks string, err error) {
	if w.Adopted() || from.Tree.IsZero() {
		return "", w.endAdoption(ctx)
	}
	// Until it is committed nobody takes what lies there for the workspace.
	w.setState(ctx, skerryv1.WorkspaceRestoring, restoringDetail)
	if lacks, err = w.restoreArrived(ctx, from, a); err != nil {
		return "", noRoom(err)
	}
	w.mu.Lock()
	w.from = from
	w.mu.Unlock()
	source := "adoption:" + from.Digest.String()
	if a.Visit {
		source = arrival.Source(from)
	}
	_, err = w.Commit(context.WithoutCancel(ctx), source)
	return lacks, err
}

const restoringDetail = "it is being restored from a replica"

// endAdoption opens a workspace that has nothing left to restore.
func (w *Workspace) endAdoption(ctx context.Context) error {
	if w.Status().GetState() != skerryv1.WorkspaceRestoring {
		return nil
	}
	if w.Head().Seq == 0 { // the files belong to an earlier epoch
		if err := errors.Join(w.Clear(), w.MakeTree()); err != nil {
			return err
		}
	}
	w.setState(ctx, skerryv1.WorkspaceReady, "")
	return nil
}

// Adopted reports whether the workspace has a commit of its current epoch.
func (w *Workspace) Adopted() bool { return w.Head().Epoch >= w.Epoch() }

// Inherit gives a workspace the history up to a commit of another runner. Adopt
// must follow with the same commit. It does nothing once that has happened.
func (w *Workspace) Inherit(ctx context.Context, history, commit cas.Digest) error {
	return w.exclusively(ctx, func() error {
		if w.Adopted() {
			return nil
		}
		w.setState(ctx, skerryv1.WorkspaceRestoring, restoringDetail)
		if err := w.manager.store.ImportHistory(ctx, w.ID, history, commit); err != nil {
			return err
		}
		return w.readHead(ctx, w.ID)
	})
}

// ForgetHistory undoes an Inherit whose history turned out to be damaged. Like Inherit,
// it does nothing once the workspace is adopted.
func (w *Workspace) ForgetHistory(ctx context.Context) error {
	return w.exclusively(ctx, func() error {
		if w.Adopted() || w.Head().Seq == 0 {
			return nil
		}
		if err := w.manager.store.DeleteHead(ctx, w.ID); err != nil {
			return err
		}
		w.mu.Lock()
		defer w.mu.Unlock()
		w.head, w.last = cas.Head{}, cas.Commit{}
		return nil
	})
}

package workspace

import (
	"context"
	"errors"
	"fmt"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/cas"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/journal"
)

func branchName(id string, epoch uint64) string { return fmt.Sprintf("%s@%d", id, epoch) }

// BranchName identifies the workspace under its current epoch.
func (w *Workspace) BranchName() string { return branchName(w.ID, w.Epoch()) }

// exclusively runs fn as the only writer.
func (w *Workspace) exclusively(ctx context.Context, fn func() error) error {
	ticket, err := w.Requeue()
	if err != nil {
		return err
	}
	defer ticket.Release()
	if err := ticket.Wait(ctx); err != nil {
		return err
	}
	return fn()
}

// AwaitIdle waits for all queued writers. A writer whose commit failed tries once
// more; if that fails too, so does AwaitIdle.
func (w *Workspace) AwaitIdle(ctx context.Context) error {
	ticket, err := w.Requeue()
	if err != nil {
		return err
	}
	defer ticket.Release()
	for range 2 {
		select {
		case <-ticket.Admitted():
			return nil
		case <-w.repair:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return problem.New(connect.CodeFailedPrecondition, problem.WorkspaceNeedsRepair, "fix the cause on the runner",
		"the workspace cannot be committed: %s", w.Status().GetDetail())
}

// SetAside prepares for a fenced workspace to return under a later epoch. Its
// commits stay readable under the old epoch, and Get then opens a workspace that
// waits for Adopt.
func (m *Manager) SetAside(ctx context.Context, w *Workspace, epoch uint64) error {
	return w.exclusively(ctx, func() error {
		m.mu.Lock()
		defer m.mu.Unlock()
		if m.open[w.ID] != w {
			return nil
		}
		ctx := context.WithoutCancel(ctx)
		w.aside.Store(true)
		if err := m.store.RenameHead(ctx, w.ID, w.BranchName()); err != nil && !errors.Is(err, cas.ErrNotFound) {
			return err
		}
		if err := m.journal.RenewWorkspace(ctx, w.ID, epoch); err != nil {
			return err
		}
		delete(m.open, w.ID)
		return nil
	})
}

// AtEpoch returns what the runner has of a workspace under exactly that epoch, or
// nil. A branch that was set aside has no directory and can only be read.
func (m *Manager) AtEpoch(ctx context.Context, id string, epoch uint64) (*Workspace, error) {
	current, name := m.Open(id), branchName(id, epoch)
	if current == nil || current.Epoch() == epoch {
		return current, nil
	}
	w := newWorkspace(m, journal.Workspace{ID: id, Agent: current.Agent, Epoch: epoch, State: skerryv1.WorkspaceFenced}, name, current.UID)
	w.aside.Store(true)
	if err := w.readHead(ctx, name); err != nil || w.head.Seq == 0 {
		return nil, err
	}
	return w, nil
}

// FenceUnused is Fence for a workspace that is to be replaced. It fails unless the
// workspace is idle and all its snapshots are empty.
func (w *Workspace) FenceUnused(ctx context.Context, epoch uint64) error {
	inUse := problem.New(connect.CodeAlreadyExists, problem.AlreadyExists, "choose another runner, or copy the files with a transfer",
		"the agent has another workspace on that runner, %s, which has files or running commands", w.ID)
	inUse.Field = "to"
	wait, cancel := context.WithTimeoutCause(ctx, time.Second, inUse)
	defer cancel()
	return w.exclusively(wait, func() error {
		for c, err := range w.history.commits(ctx) {
			if err != nil {
				return err
			}
			if c.Stats != (cas.TreeStats{}) {
				return inUse
			}
		}
		_, err := w.Fence(ctx, epoch)
		return err
	})
}

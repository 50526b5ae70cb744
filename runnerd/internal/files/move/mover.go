// Package move is the runner's side of moving and recovering workspaces. It offers
// and adopts bundles, fences what has moved away, and checks the store against the
// coordinator's records.
package move

import (
	"context"
	"fmt"
	"log/slog"

	"skerry.internal/cas"
	"skerry.internal/envmgr"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/execution"
	"skerry.internal/runnerd/internal/image/imagestore"
	"skerry.internal/runnerd/transfer"
	"skerry.internal/runnerd/workspace"
)

// Mover has no state of its own. Each of its methods can be repeated after a crash.
type Mover struct {
	Store      *cas.Store
	Workspaces *workspace.Manager
	Transfers  *transfer.Manager
	Engine     *execution.Engine
	// Environments is nil if the runner has them disabled.
	Environments *envmgr.Service
	// Images is nil if the runner stores none.
	Images *imagestore.Store
	// Suspect reports whether the journal is new or a copy that no coordinator has
	// accepted yet. It may be nil.
	Suspect func() bool
	Log     *slog.Logger
}

// Status returns a workspace's status with the digest of its environments.
func (m Mover) Status(ctx context.Context, w *workspace.Workspace) *skerryv1.Workspace {
	status := w.Status()
	if m.Environments == nil || status.GetState() == skerryv1.WorkspaceFenced {
		return status
	}
	var err error
	if status.EnvironmentsDigest, err = m.Environments.Digest(ctx, w.Agent); err != nil {
		m.Log.Warn("cannot read environments", "workspace", w.ID, "err", err)
	}
	return status
}

// Fence turns a workspace into a branch and cancels its work. It reports false if
// the runner itself has the workspace under that epoch or a later one.
func (m Mover) Fence(ctx context.Context, w *workspace.Workspace, epoch uint64) (bool, error) {
	// Only once: later environments of the agent belong to its next workspace here.
	if m.Environments != nil && w.Epoch() < epoch && !w.Fenced() {
		if err := m.Environments.Retire(ctx, w.Agent, w.BranchName()); err != nil {
			return false, err
		}
	}
	if fenced, err := w.Fence(ctx, epoch); err != nil || !fenced {
		return false, err
	}
	reason := fmt.Sprintf("fenced: workspace %s was assigned to another runner under epoch %d", w.ID, epoch)
	if err := m.Engine.CancelWorkspace(ctx, w.ID, reason); err != nil {
		m.Log.Error("executions of a fenced workspace not cancelled", "workspace", w.ID, "err", err)
	}
	return true, nil
}

// environments returns those that belong to a workspace or branch.
func (m Mover) environments(ctx context.Context, w *workspace.Workspace) ([]envmgr.Portable, error) {
	if m.Environments == nil {
		return nil, nil
	}
	if !w.Fenced() {
		// Fence retires them all before it marks the workspace, and may be doing that now.
		if active, err := m.Environments.Portables(ctx, w.Agent, ""); err != nil || len(active) > 0 {
			return active, err
		}
	}
	return m.Environments.Portables(ctx, w.Agent, w.BranchName())
}

// digest parses a field of a coordinator's request. Empty text is the zero digest.
func digest(field, text string) (cas.Digest, error) {
	if text == "" {
		return cas.Digest{}, nil
	}
	d, err := cas.ParseDigest(text)
	if err != nil {
		return d, problem.Invalid(field, "call through a coordinator", "is not a digest")
	}
	return d, nil
}

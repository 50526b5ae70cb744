package move

import (
	"context"
	"errors"

	"skerry.internal/cas"
	"skerry.internal/envmgr"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/files/bundle"
	"skerry.internal/runnerd/workspace"
)

// Adopt restores a workspace that was assigned to this runner. An older copy on
// this runner stays readable as a branch.
func (m Mover) Adopt(ctx context.Context, req *skerryv1.AdoptWorkspaceRequest) (*skerryv1.AdoptWorkspaceResponse, error) {
	// Keep the source first: it can be the copy that is set aside.
	if err := m.keepSource(ctx, req); err != nil {
		return nil, m.damaged(err)
	}
	out, err := m.adopt(ctx, req)
	if err == nil && req.GetSalvaged() {
		err = m.endLease(ctx, salvageLease(req.GetWorkspace()))
	}
	return out, m.damaged(err)
}

func (m Mover) keepSource(ctx context.Context, req *skerryv1.AdoptWorkspaceRequest) error {
	root, err := digest("bundle", req.GetBundle())
	switch {
	case err != nil:
	case req.GetSalvaged(): // the replica's pins stay, so that a failed attempt can be repeated
		err = m.Transfers.Bring(ctx, salvageLease(req.GetWorkspace()), root, req.GetSource())
	case req.GetTree() != "" || req.GetBundle() != "":
		_, err = m.Transfers.PullReplica(ctx, &skerryv1.PullReplicaRequest{Workspace: req.GetWorkspace(), Tree: req.GetTree(), Bundle: req.GetBundle(), Source: req.GetSource()})
	}
	return err
}

func (m Mover) adopt(ctx context.Context, req *skerryv1.AdoptWorkspaceRequest) (*skerryv1.AdoptWorkspaceResponse, error) {
	if old := m.Workspaces.Open(req.GetWorkspace()); old != nil && old.Epoch() < req.GetEpoch() {
		if err := m.Drain(ctx, old); err != nil {
			return nil, err
		}
		// If the workspace has left without a handover, the saved extras are missing or outdated.
		if old.Adopted() {
			if _, err := old.Extras(ctx); err != nil {
				return nil, err
			}
		}
		if err := m.Workspaces.SetAside(ctx, old, req.GetEpoch()); err != nil {
			return nil, err
		}
	}
	w, err := m.Workspaces.Get(ctx, req.GetWorkspace(), req.GetAgent(), req.GetEpoch())
	if err != nil {
		return nil, err
	}
	if err := w.SetHomeLimits(ctx, req.GetHomeLimits()); err != nil {
		return nil, err
	}
	if req.GetBundle() != "" && !w.Adopted() {
		if err := m.unpack(ctx, w, req); err != nil {
			return nil, err
		}
	}
	var lacks string
	if req.GetForkOf() != "" {
		err = m.adoptFork(ctx, w, req)
	} else {
		w, lacks, err = m.adoptCommit(ctx, w, req)
	}
	if err != nil {
		return nil, err
	}
	envs, err := m.environments(ctx, w)
	return &skerryv1.AdoptWorkspaceResponse{Workspace: m.Status(ctx, w), EnvironmentIds: idsOf(envs), NotRestored: lacks}, err
}

// adoptCommit restores the directory, and describes the first thing that it lacks.
func (m Mover) adoptCommit(ctx context.Context, w *workspace.Workspace, req *skerryv1.AdoptWorkspaceRequest) (*workspace.Workspace, string, error) {
	arrival := workspace.Arrival{Visit: req.GetVisit(), Exact: req.GetExact()}
	root, err := digest("bundle", req.GetBundle())
	if err == nil && !root.IsZero() && !w.Adopted() {
		arrival.Extras, err = bundle.Bundle{Store: m.Store, Root: root}.Extras(ctx)
	}
	if err != nil {
		return nil, "", err
	}
	return m.Transfers.AdoptArrived(ctx, &skerryv1.AdoptWorkspaceRequest{Workspace: w.ID, Agent: w.Agent, Epoch: req.GetEpoch(),
		Tree: req.GetTree(), Commit: req.GetCommit(), Seq: req.GetSeq()}, arrival)
}

// unpack imports the environments and the history of a bundle.
func (m Mover) unpack(ctx context.Context, w *workspace.Workspace, req *skerryv1.AdoptWorkspaceRequest) error {
	root, err := digest("bundle", req.GetBundle())
	if err != nil {
		return err
	}
	b := bundle.Bundle{Store: m.Store, Root: root}
	if err := m.importEnvironments(ctx, b, w.Agent, req); err != nil {
		return err
	}
	if err := m.importImages(ctx, b, w.Agent); err != nil {
		return err
	}
	commit, err := digest("commit", req.GetCommit())
	if err != nil || commit.IsZero() {
		return err
	}
	history, err := b.History(ctx, w.ID, commit)
	if req.GetSalvaged() && errors.Is(err, cas.ErrNotFound) {
		return w.ForgetHistory(ctx)
	}
	if err != nil {
		return err
	}
	return w.Inherit(ctx, history, commit)
}

func (m Mover) importEnvironments(ctx context.Context, b bundle.Bundle, agent string, req *skerryv1.AdoptWorkspaceRequest) error {
	if m.Environments == nil {
		return nil // the coordinator requires acceptLoss for this
	}
	envs, err := b.Environments(ctx, agent)
	if err != nil {
		return err
	}
	add := m.Environments.Import
	switch {
	case req.GetForkOf() != "":
		add = m.Environments.ImportFork
	case req.GetVisit():
		add = m.Environments.ImportLatest
	}
	for _, p := range envs {
		for _, rev := range p.Revisions {
			if err := m.keepRevision(ctx, rev); err != nil {
				return err
			}
		}
		if err := add(ctx, p); err != nil {
			return err
		}
	}
	return nil
}

// keepRevision gives a ready revision the head that one built here would have.
func (m Mover) keepRevision(ctx context.Context, rev envmgr.Revision) error {
	if rev.State != envmgr.Ready {
		return nil
	}
	tree, err := cas.ParseDigest(rev.Digest)
	if err != nil {
		return err
	}
	if _, err := m.Store.Head(ctx, rev.ID); !errors.Is(err, cas.ErrNotFound) {
		return err
	}
	_, err = m.Store.Commit(ctx, cas.CommitRequest{Head: rev.ID, Epoch: 1, Tree: tree, Source: "revision:" + rev.ID,
		Stats: cas.TreeStats{Files: rev.Files, Bytes: rev.Bytes}})
	return err
}

func idsOf(envs []envmgr.Portable) (ids []string) {
	for _, p := range envs {
		ids = append(ids, p.Environment.ID)
		for _, rev := range p.Revisions {
			ids = append(ids, rev.ID)
		}
	}
	return ids
}

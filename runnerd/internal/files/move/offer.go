package move

import (
	"context"
	"errors"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/cas"
	"skerry.internal/envmgr"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/files/bundle"
	"skerry.internal/runnerd/workspace"
)

// drainWait limits one call's wait for the writers of a fenced workspace.
const drainWait = 10 * time.Second

// Offer prepares a workspace, or a replica of one, for another runner to pull.
func (m Mover) Offer(ctx context.Context, req *skerryv1.OfferReplicaRequest) (*skerryv1.OfferReplicaResponse, error) {
	out, err := m.offer(ctx, req)
	return out, m.damaged(err)
}

func (m Mover) offer(ctx context.Context, req *skerryv1.OfferReplicaRequest) (*skerryv1.OfferReplicaResponse, error) {
	commit, err := digest("commit", req.GetCommit())
	switch {
	case err != nil:
		return nil, err
	case req.GetSalvage():
		return m.offerSalvage(ctx, req)
	case req.GetFork() != nil:
		return m.offerFork(ctx, req)
	case !req.GetBundle():
		return m.Transfers.Offer(ctx, req)
	case req.GetReplica():
		return m.offerReplica(ctx, req, commit)
	}
	w, err := m.Workspaces.Committed(ctx, req.GetWorkspace(), req.GetAgent(), req.GetEpoch())
	if err != nil {
		return nil, err
	}
	if req.GetFinal() {
		return m.offerFinal(ctx, w)
	}
	return m.offerWorkspace(ctx, w, commit)
}

// offerFinal ends a workspace's work on this runner, and offers its last commit with the directory's extras.
func (m Mover) offerFinal(ctx context.Context, w *workspace.Workspace) (*skerryv1.OfferReplicaResponse, error) {
	if err := m.Drain(ctx, w); err != nil {
		return nil, err
	}
	extras, err := w.Extras(ctx)
	if err != nil {
		return nil, err
	}
	out, err := m.offerWorkspace(ctx, w, w.Head().Commit)
	if err != nil || extras == nil {
		return out, err
	}
	root, err := cas.ParseDigest(out.GetBundle())
	if err != nil {
		return nil, err
	}
	root, err = bundle.Bundle{Store: m.Store, Root: root}.WithExtras(ctx, extras)
	out.Bundle = root.String()
	return out, err
}

// Drain fences a workspace and waits until everything that ran in it is committed.
func (m Mover) Drain(ctx context.Context, w *workspace.Workspace) error {
	if _, err := m.Fence(ctx, w, w.Epoch()+1); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, drainWait)
	defer cancel()
	err := w.AwaitIdle(ctx)
	if err == nil && m.Environments != nil {
		err = m.Environments.AwaitRetired(ctx, w.BranchName())
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return problem.New(connect.CodeUnavailable, problem.WorkspaceBusy, "repeat the call", "cancelled executions are still stopping").Retry()
	}
	return err
}

func (m Mover) offerWorkspace(ctx context.Context, w *workspace.Workspace, commit cas.Digest) (*skerryv1.OfferReplicaResponse, error) {
	var head cas.Commit
	var err error
	if !commit.IsZero() {
		if head, err = w.Ancestor(ctx, commit); err != nil {
			return nil, err
		}
	}
	envs, err := m.environments(ctx, w)
	if err != nil {
		return nil, err
	}
	root, err := bundle.Write(ctx, m.Store, head, envs)
	if err != nil {
		return nil, err
	}
	out := &skerryv1.OfferReplicaResponse{Peer: m.Transfers.Address(), Bundle: root.String(), StoreDamaged: !m.Store.Sound(),
		Head: &skerryv1.Snapshot{Digest: head.Tree.String(), Commit: head.Digest.String(), Seq: head.Seq}}
	out.NotStored = w.Omitted()
	out.EnvironmentsDigest, err = envmgr.DigestOf(envs)
	return out, err
}

// offerReplica looks for a commit in the replicated bundle, then in this runner's
// own copy of the workspace, then in a replica without history.
func (m Mover) offerReplica(ctx context.Context, req *skerryv1.OfferReplicaRequest, commit cas.Digest) (*skerryv1.OfferReplicaResponse, error) {
	root, err := m.replicaWith(ctx, req.GetWorkspace(), commit)
	if !errors.Is(err, cas.ErrNotFound) {
		return &skerryv1.OfferReplicaResponse{Peer: m.Transfers.Address(), Bundle: root.String()}, err
	}
	if w := m.Workspaces.Open(req.GetWorkspace()); w != nil {
		if out, err := m.offerWorkspace(ctx, w, commit); problem.Of(err).GetReason() != problem.NotFound {
			return out, err
		}
	}
	if commit.IsZero() {
		return nil, problem.Missing("workspace", "this runner has no replica of the workspace")
	}
	return m.Transfers.Offer(ctx, req)
}

// replicaWith returns the replicated bundle if it contains the commit. It can be
// newer than the coordinator's record, which is written after the pull.
func (m Mover) replicaWith(ctx context.Context, id string, commit cas.Digest) (cas.Digest, error) {
	root, err := m.Store.PinnedTree(ctx, bundle.Pin(id))
	if err == nil && !commit.IsZero() {
		_, err = bundle.Bundle{Store: m.Store, Root: root}.History(ctx, id, commit)
	}
	return root, err
}

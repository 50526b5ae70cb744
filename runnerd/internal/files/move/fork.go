package move

import (
	"context"
	"errors"

	"skerry.internal/cas"
	"skerry.internal/envmgr"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/files/bundle"
	"skerry.internal/runnerd/workspace"
)

// forkCollections is how many garbage collections an unreleased fork bundle survives.
const forkCollections = 1000

// offerFork prepares a fork's bundle, offers it again or releases it.
func (m Mover) offerFork(ctx context.Context, req *skerryv1.OfferReplicaRequest) (*skerryv1.OfferReplicaResponse, error) {
	fork := req.GetFork()
	lease, out := forkLease(fork.GetWorkspace()), &skerryv1.OfferReplicaResponse{Peer: m.Transfers.Address()}
	if fork.GetRelease() {
		return out, m.endLease(ctx, lease)
	}
	session, err := m.Store.NewSession(ctx)
	if err != nil {
		return nil, err
	}
	defer session.End()
	root, err := digest("fork.bundle", fork.GetBundle())
	if err == nil && root.IsZero() {
		root, err = m.writeFork(ctx, req, out)
	}
	if err == nil {
		err = m.Store.Lease(ctx, lease, root, forkCollections)
	}
	if kept, _ := m.Store.LeasedTree(ctx, lease); kept == root { // also if there is neither yet
		err = m.damaged(err)
	}
	if errors.Is(err, cas.ErrNotFound) {
		return nil, problem.Missing("snapshot", "the runner no longer has the snapshot").Because(err)
	}
	out.Bundle = root.String()
	return out, err
}

// Release drops what keeps a deleted workspace in the store: its replica, or the
// bundle that it was to be forked from.
func (m Mover) Release(ctx context.Context, id string) error {
	return errors.Join(m.Transfers.DropReplica(ctx, id), m.endLease(ctx, forkLease(id)), m.endLease(ctx, salvageLease(id)))
}

func forkLease(id string) string { return "fork-out:" + id }

func (m Mover) endLease(ctx context.Context, lease string) error {
	if err := m.Store.EndLease(ctx, lease); !errors.Is(err, cas.ErrNotFound) {
		return err
	}
	return nil
}

// writeFork bundles one snapshot with the child's copies of the environments, and
// describes both in out. The parent's history stays private.
func (m Mover) writeFork(ctx context.Context, req *skerryv1.OfferReplicaRequest, out *skerryv1.OfferReplicaResponse) (cas.Digest, error) {
	if req.GetFork().GetRecipe() != "" {
		return m.writeRecipeFork(ctx, req.GetFork(), out)
	}
	w, err := m.Workspaces.Get(ctx, req.GetWorkspace(), req.GetAgent(), req.GetEpoch())
	if err != nil {
		return cas.Digest{}, err
	}
	v, err := w.View(ctx, req.GetFork().GetSnapshot())
	if err != nil {
		return cas.Digest{}, err
	}
	envs, err := m.environments(ctx, w)
	if err != nil {
		return cas.Digest{}, err
	}
	out.Head = &skerryv1.Snapshot{Digest: v.Digest()}
	return bundle.Write(ctx, m.Store, cas.Commit{Tree: v.Tree}, m.forkEnvironments(envs, req.GetFork().GetAgent(), out))
}

// forkEnvironments returns the child's copies, and lists their ids in out.
func (m Mover) forkEnvironments(envs []envmgr.Portable, child string, out *skerryv1.OfferReplicaResponse) (copies []envmgr.Portable) {
	out.EnvironmentCopies = map[string]string{}
	for _, p := range envs {
		if c, ok := m.Environments.Fork(p, child); ok {
			copies, out.EnvironmentCopies[p.Environment.ID] = append(copies, c), c.Environment.ID
		}
	}
	return copies
}

// adoptFork fills a new workspace from a fork's bundle, which is in the store.
func (m Mover) adoptFork(ctx context.Context, w *workspace.Workspace, req *skerryv1.AdoptWorkspaceRequest) error {
	tree, err := digest("tree", req.GetTree())
	if err != nil {
		return err
	}
	if err := w.Fork(ctx, tree, req.GetForkOf()); err != nil {
		return err
	}
	return m.Transfers.DropReplica(ctx, w.ID)
}

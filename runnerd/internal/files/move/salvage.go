package move

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"skerry.internal/cas"
	"skerry.internal/envmgr"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/files/bundle"
)

// maxOmitted limits the names in a response.
const maxOmitted = 20

func salvageLease(id string) string { return "salvage:" + id }

// damaged turns the failure of a store that is known to be damaged into ErrCorrupt. The
// store reports an incomplete tree as not found, which the coordinator takes for a lost copy.
func (m Mover) damaged(err error) error {
	var typed *problem.Error
	if errors.Is(err, cas.ErrNotFound) && !errors.As(err, &typed) && !m.Store.Sound() {
		return fmt.Errorf("%v: %w", err, cas.ErrCorrupt) //nolint:errorlint // it must not match ErrNotFound
	}
	return err
}

// offerSalvage offers a bundle of what is intact in a damaged copy, which stays as it is.
func (m Mover) offerSalvage(ctx context.Context, req *skerryv1.OfferReplicaRequest) (*skerryv1.OfferReplicaResponse, error) {
	session, err := m.Store.NewSession(ctx)
	if err != nil {
		return nil, err
	}
	defer session.End()
	head, envs, omitted, err := m.salvageSource(ctx, req)
	if err != nil {
		return nil, err
	}
	out := &skerryv1.OfferReplicaResponse{Peer: m.Transfers.Address(), Head: &skerryv1.Snapshot{Commit: head.Digest.String(), Seq: head.Seq}}
	if envs, err = intactEnvironments(ctx, session, envs, &omitted); err != nil {
		return nil, err
	}
	var paths []string
	if !head.Tree.IsZero() {
		if head.Tree, paths, err = session.Salvage(ctx, head.Tree); err != nil {
			return nil, err
		}
	}
	if _, err := m.Store.ReadCommit(ctx, head.Digest); !head.Digest.IsZero() && (err != nil || len(paths) > 0) {
		head.Digest, omitted = cas.Digest{}, append(omitted, "all earlier snapshots")
	}
	for _, path := range paths {
		omitted = append(omitted, fmt.Sprintf("%.200q", path))
	}
	if more := len(omitted) - maxOmitted; more > 0 {
		omitted = append(omitted[:maxOmitted], fmt.Sprintf("%d more", more))
	}
	root, err := bundle.Write(ctx, m.Store, head, envs)
	out.Bundle, out.Head.Digest, out.Omitted = root.String(), head.Tree.String(), omitted
	return out, err
}

// salvageSource finds the commit and the environments that the request refers to.
func (m Mover) salvageSource(ctx context.Context, req *skerryv1.OfferReplicaRequest) (head cas.Commit, envs []envmgr.Portable, omitted []string, err error) {
	root, err := digest("fork.bundle", req.GetFork().GetBundle())
	if root.IsZero() && err == nil && !req.GetFinal() {
		if root, err = m.Store.PinnedTree(ctx, bundle.Pin(req.GetWorkspace())); errors.Is(err, cas.ErrNotFound) {
			err = nil
		}
	}
	tree, treeErr := digest("tree", req.GetTree())
	commit, commitErr := digest("commit", req.GetCommit())
	if err := errors.Join(err, treeErr, commitErr); err != nil {
		return head, nil, nil, err
	}
	head = cas.Commit{Tree: tree, Digest: commit}
	if !root.IsZero() {
		if envs, err = (bundle.Bundle{Store: m.Store, Root: root}).Records(ctx); errors.Is(err, cas.ErrCorrupt) || errors.Is(err, cas.ErrNotFound) {
			return head, nil, []string{"all environments"}, nil
		}
		return head, envs, nil, err
	}
	w := m.Workspaces.Open(req.GetWorkspace())
	if w == nil {
		return head, nil, nil, nil // a replica without a bundle
	}
	if req.GetFinal() {
		if w, err = m.Workspaces.Committed(ctx, w.ID, req.GetAgent(), req.GetEpoch()); err == nil {
			err = m.Drain(ctx, w)
		}
		if err != nil {
			return head, nil, nil, err
		}
		head = cas.Commit{Tree: w.Head().Tree, Digest: w.Head().Commit, Seq: w.Head().Seq}
	}
	envs, err = m.environments(ctx, w)
	return head, envs, nil, err
}

// intactEnvironments leaves out damaged revisions, and environments whose head is one.
func intactEnvironments(ctx context.Context, session *cas.Session, envs []envmgr.Portable, omitted *[]string) (kept []envmgr.Portable, err error) {
	for _, p := range envs {
		var lost []string
		for _, rev := range p.Revisions {
			tree, err := cas.ParseDigest(rev.Digest)
			if rev.State != envmgr.Ready || err != nil {
				continue
			}
			if ok, err := session.Complete(ctx, cas.KindDirectory, tree); err != nil {
				return nil, err
			} else if !ok {
				lost = append(lost, rev.ID)
			}
		}
		if slices.Contains(lost, p.Environment.Head) {
			*omitted = append(*omitted, fmt.Sprintf("environment %q", p.Environment.Name))
			continue
		}
		for _, id := range lost {
			*omitted = append(*omitted, "revision "+id)
		}
		p.Revisions = slices.DeleteFunc(p.Revisions, func(rev envmgr.Revision) bool { return slices.Contains(lost, rev.ID) })
		kept = append(kept, p)
	}
	return kept, nil
}

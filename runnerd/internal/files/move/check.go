package move

import (
	"context"
	"errors"
	"fmt"

	"connectrpc.com/connect"

	"skerry.internal/cas"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// CheckStore implements StoreControlService.
func (m Mover) CheckStore(ctx context.Context, req *connect.Request[skerryv1.CheckStoreRequest]) (*connect.Response[skerryv1.CheckStoreResponse], error) {
	stats, err := m.Store.Stats(ctx)
	if err != nil {
		return nil, err
	}
	out := &skerryv1.CheckStoreResponse{StoreId: stats.UUID}
	replaced := req.Msg.GetStoreId() != "" && req.Msg.GetStoreId() != stats.UUID
	for _, want := range req.Msg.GetCopies() {
		got := &skerryv1.CheckedCopy{}
		switch want.GetKind() {
		case skerryv1.CopyReplica:
			got.Intact, err = m.hasReplica(ctx, want)
		case skerryv1.CopyBranch:
			got.Intact, err = m.hasBranch(ctx, want)
		default:
			got, err = m.checkWorkspace(ctx, want, replaced)
		}
		// A damaged copy is not intact. It must not keep the whole runner out.
		if err != nil && !errors.Is(err, cas.ErrCorrupt) {
			return nil, fmt.Errorf("check %s of %s: %w", want.GetKind(), want.GetWorkspace(), err)
		}
		out.Copies = append(out.Copies, got)
	}
	return connect.NewResponse(out), nil
}

func (m Mover) checkWorkspace(ctx context.Context, want *skerryv1.ExpectedCopy, replaced bool) (*skerryv1.CheckedCopy, error) {
	got := &skerryv1.CheckedCopy{}
	w := m.Workspaces.Open(want.GetWorkspace())
	if w == nil {
		// Not in the journal: it was never used, or the journal was lost.
		epoch := want.GetEpoch()
		head, err := m.Store.Head(ctx, want.GetWorkspace())
		switch {
		case err == nil:
			epoch = head.Epoch
		case !errors.Is(err, cas.ErrNotFound):
			return got, err
		case replaced || want.GetHead().GetSeq() > 0 || want.GetEnvironmentsDigest() != "":
			return got, nil
		}
		if w, err = m.Workspaces.Get(ctx, want.GetWorkspace(), want.GetAgent(), epoch); err != nil {
			return got, err
		}
	}
	descends, err := w.Descends(ctx, want.GetHead())
	err = m.damaged(err)
	if head := w.Head(); errors.Is(err, cas.ErrCorrupt) && !replaced {
		// A damaged commit hides the ancestry. That calls for a repair, and is no loss.
		descends = head.Seq > want.GetHead().GetSeq() || head.Commit.String() == want.GetHead().GetCommit()
	}
	status := m.Status(ctx, w)
	// Digests have no order. In the journal that reported one, a different one is newer.
	suspect := want.GetMissing() || m.Suspect != nil && m.Suspect()
	reverted := suspect && want.GetEnvironmentsDigest() != "" && want.GetEnvironmentsDigest() != status.GetEnvironmentsDigest()
	if got.Intact = descends && !reverted && w.Epoch() >= want.GetEpoch(); !got.Intact {
		got.Found = status
	}
	return got, err
}

func (m Mover) hasBranch(ctx context.Context, want *skerryv1.ExpectedCopy) (bool, error) {
	w, err := m.Workspaces.AtEpoch(ctx, want.GetWorkspace(), want.GetEpoch())
	if w == nil {
		return false, err
	}
	descends, err := w.Descends(ctx, want.GetHead())
	err = m.damaged(err)
	return descends || errors.Is(err, cas.ErrCorrupt) && w.Head().Seq >= want.GetHead().GetSeq(), err
}

func (m Mover) hasReplica(ctx context.Context, want *skerryv1.ExpectedCopy) (bool, error) {
	commit, err := digest("commit", want.GetHead().GetCommit())
	if err != nil {
		return false, err
	}
	if !commit.IsZero() { // the usual case needs no look at the history
		_, err := m.Transfers.Offer(ctx, &skerryv1.OfferReplicaRequest{Workspace: want.GetWorkspace(), Tree: want.GetHead().GetDigest(), Replica: true})
		// A commit that is missing from a damaged store is left to the repair.
		if has, _ := m.Store.Has(ctx, commit); err == nil && (has || !m.Store.Sound() || !m.hasBundle(ctx, want.GetWorkspace())) {
			return true, nil
		}
	}
	if _, err = m.replicaWith(ctx, want.GetWorkspace(), commit); errors.Is(err, cas.ErrNotFound) {
		return false, nil
	}
	return err == nil, err
}

func (m Mover) hasBundle(ctx context.Context, id string) bool {
	_, err := m.replicaWith(ctx, id, cas.Digest{})
	return err == nil
}

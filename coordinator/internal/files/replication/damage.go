package replication

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/base/input"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// acceptedLoss lets one restore omit what is damaged. It is in the leader's memory: after
// a leader change, the restore reports the damage and the admin accepts the loss again.
type acceptedLoss struct {
	epoch uint64
	// adoption is set once the copy is salvaged, under the restore's lock.
	adoption *skerryv1.AdoptWorkspaceRequest
}

func (s *Replicator) acceptLoss(id string, epoch uint64) {
	if known, ok := s.accepted.Load(id); !ok || known.(*acceptedLoss).epoch != epoch {
		s.accepted.Store(id, &acceptedLoss{epoch: epoch})
	}
}

func (s *Replicator) lossOf(ws *raftlogv1.Workspace) *acceptedLoss {
	if known, ok := s.accepted.Load(ws.GetId()); ok && known.(*acceptedLoss).epoch == ws.GetEpoch() {
		return known.(*acceptedLoss)
	}
	return nil
}

func (s *Replicator) replicaDamage(ws *raftlogv1.Workspace) *links.Damaged {
	return s.Damage.Of(ws.GetReplica().GetRunner(), skerryv1.CopyReplica, ws.GetId())
}

// damagedReplicas counts the replicas that would be current without their damage.
func (s *Replicator) damagedReplicas(view state.Reader) (n int) {
	for runner, copies := range s.Damage.Copies() {
		for _, c := range copies {
			if ws := view.Workspace(c.ID); c.Kind == skerryv1.CopyReplica && ws.GetReplica().GetRunner() == runner && !state.Behind(ws) {
				n++
			}
		}
	}
	return n
}

func (s *Replicator) branchDamage(b *raftlogv1.Branch) *links.Damaged {
	view, name := s.Store.Read(), b.GetWorkspace()
	later := func(other *raftlogv1.Branch) bool {
		return other.GetRunner() == b.GetRunner() && other.GetEpoch() > b.GetEpoch()
	}
	if view.Workspace(name).GetRunner() == b.GetRunner() || slices.ContainsFunc(view.BranchesOfWorkspace(name), later) {
		name = fmt.Sprintf("%s@%d", name, b.GetEpoch()) // the runner has set it aside
	}
	return s.Damage.Of(b.GetRunner(), skerryv1.CopyWorkspace, name)
}

// handoverDamage is the damage that keeps a runner from handing a workspace over. Older
// snapshots that cannot be repaired do not: they stay behind in the branch.
func (s *Replicator) handoverDamage(runner, id string) *links.Damaged {
	if d := s.Damage.Of(runner, skerryv1.CopyWorkspace, id); !d.Final() || !d.HistoryOnly {
		return d
	}
	return nil
}

// sourceDamage is that of the copy that a restore or a failover would use.
func (s *Replicator) sourceDamage(ws *raftlogv1.Workspace) *links.Damaged {
	if b := routing.HandoverBranch(s.Store.Read(), ws); b != nil {
		return s.handoverDamage(b.GetRunner(), ws.GetId())
	}
	from := cmp.Or(ws.GetRestore(), ws.GetReplica())
	if from.GetForkOf() != "" {
		return s.Damage.Of(from.GetRunner(), skerryv1.CopyFork, ws.GetId())
	}
	return s.Damage.Of(from.GetRunner(), skerryv1.CopyReplica, ws.GetId())
}

// refreshDamage asks a runner now, but not for long: its next report follows anyway.
func (s *Replicator) refreshDamage(ctx context.Context, l *links.Link) {
	ctx, cancel := context.WithTimeout(ctx, links.CurrentTimeout)
	defer cancel()
	if _, err := s.Damage.Refresh(ctx, l); err != nil {
		s.Logger.DebugContext(ctx, "damage not examined", "error", err)
	}
}

// damagedSource refuses to continue from a damaged copy. to is for the remedy, and may be "".
func damagedSource(reason, id, to string, d *links.Damaged) *problem.Error {
	e := problem.New(connect.CodeFailedPrecondition, reason, "wait for the repair", "the copy to continue from is incomplete: %s", d)
	if e.Retryable = !d.Final(); d.Final() {
		if to != "" {
			to = " --to " + to
		}
		e.Remedy = "start a runner that has a good copy, or an admin can continue without what is damaged with: skerry workspace reassign " + id + to + " --accept-loss"
	}
	return e
}

// salvageInPlace accepts a loss on the workspace's own runner: for a restore that waits
// for a damaged copy, or for damage in the workspace itself. It returns the new record.
func (m *Mover) salvageInPlace(ctx context.Context, ws *raftlogv1.Workspace, to string) (now *raftlogv1.Workspace, done bool, err error) {
	l := m.Links.Get(ws.GetRunner())
	switch {
	case l == nil || to != "" && to != l.Name:
		return ws, false, nil
	case ws.GetRestore() != nil:
		if m.Replicator.sourceDamage(ws) == nil {
			return ws, false, nil
		}
	case to == "" || ws.GetLost() || !m.Replicator.handoverDamage(to, ws.GetId()).Final():
		return ws, false, nil
	default: // as if the runner had lost it, which starts a restore from the best copy
		head := ws.GetHead()
		found := &raftlogv1.Replica{Runner: to, Epoch: ws.GetEpoch(), Seq: head.GetSeq(), Digest: head.GetDigest(), Commit: head.GetCommit(), Environments: head.GetEnvironments()}
		if _, err := m.Store.Apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_RecordStore{RecordStore: &raftlogv1.RecordStore{Runner: to, Findings: []*raftlogv1.Finding{{
			Kind: skerryv1.CopyWorkspace, Workspace: ws.GetId(), Epoch: ws.GetEpoch(), Found: found, BranchId: ids.New(ids.Branch, l.Number, m.Store.Now()).String()}}}}}); err != nil {
			return nil, false, err
		}
		if ws = m.Store.Read().Workspace(ws.GetId()); ws.GetRestore() == nil {
			return ws, false, nil
		}
	}
	m.Replicator.acceptLoss(ws.GetId(), ws.GetEpoch())
	return m.Router.AwaitRestore(ctx, ws, handoverWait), true, nil
}

// fromSalvage has the source offer what is intact in its copy, and reports the rest to the
// agent. It returns nil unless the loss was accepted and the repair has failed.
func (r *Restorer) fromSalvage(ctx context.Context, ws *raftlogv1.Workspace, to *links.Link) (*skerryv1.AdoptWorkspaceRequest, error) {
	loss, d, from := r.Replicator.lossOf(ws), r.Replicator.sourceDamage(ws), ws.GetRestore()
	switch {
	case loss != nil && loss.adoption.GetSource().GetRunner() == to.Name:
		return loss.adoption, nil // the earlier attempt may have set the source aside
	case loss == nil || !d.Final() || r.Links.Get(d.Runner) == nil:
		return nil, nil
	}
	req := &skerryv1.OfferReplicaRequest{Salvage: true, Workspace: ws.GetId(), Agent: ws.GetAgent(), Tree: from.GetDigest(), Commit: from.GetCommit()}
	if b := routing.HandoverBranch(r.Store.Read(), ws); b != nil {
		req.Final, req.Epoch = true, b.GetEpoch()
	} else if from.GetForkOf() != "" {
		req.Fork = &skerryv1.ForkOffer{Bundle: from.GetForkBundle()}
	}
	offered, source, err := r.Replicator.offer(ctx, r.Links.Get(d.Runner), to.Name, req)
	if err != nil {
		return nil, err
	}
	if loss.adoption == nil {
		if err := r.reportOmitted(ctx, ws, offered.GetOmitted()); err != nil {
			return nil, err
		}
	}
	loss.adoption = adoption(offered.GetHead(), offered, source)
	loss.adoption.Seq, loss.adoption.ForkOf, loss.adoption.Salvaged = cmp.Or(offered.GetHead().GetSeq(), from.GetSeq()), from.GetForkOf(), true
	return loss.adoption, nil
}

func (r *Restorer) reportOmitted(ctx context.Context, ws *raftlogv1.Workspace, omitted []string) error {
	text := input.Clip(fmt.Sprintf("workspace %s continues from a damaged copy, without: %s", ws.GetId(), cmp.Or(strings.Join(omitted, ", "), "damaged older snapshots")), input.MaxPath)
	r.Logger.WarnContext(ctx, "damaged copy salvaged", "workspace", ws.GetId(), "detail", text)
	return statestore.PostNotice(ctx, r.Store, &raftlogv1.InboxEntry{Agent: ws.GetAgent(), Kind: state.EntryWorkspaceRestored, Id: ws.GetId(), Text: text})
}

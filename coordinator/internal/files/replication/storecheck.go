package replication

import (
	"context"
	"fmt"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/base/input"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/ids"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	copiesPerCheck = 512
	checkTimeout   = time.Minute
)

// snapshotRecord is a recorded head, replica or branch.
type snapshotRecord interface {
	GetSeq() uint64
	GetDigest() string
	GetCommit() string
}

func expect(kind string, ws *raftlogv1.Workspace, at snapshotRecord, missing bool) *skerryv1.ExpectedCopy {
	return &skerryv1.ExpectedCopy{Missing: missing, Kind: kind, Workspace: ws.GetId(), Agent: ws.GetAgent(), Epoch: ws.GetEpoch(),
		Head: &skerryv1.Snapshot{Seq: at.GetSeq(), Digest: at.GetDigest(), Commit: at.GetCommit()}, EnvironmentsDigest: ws.GetHead().GetEnvironments()}
}

// expectedOn lists everything that a runner should have.
func expectedOn(view state.Reader, runner string) (all []*skerryv1.ExpectedCopy) {
	for _, ws := range view.ReplicatedTo(runner) {
		all = append(all, expect(skerryv1.CopyReplica, ws, state.LastReplica(ws), ws.GetReplica() == nil))
	}
	for _, b := range view.BranchesOfRunner(runner) {
		all = append(all, expect(skerryv1.CopyBranch, routing.AsWorkspace(b), b, b.GetState() == skerryv1.BranchLost))
	}
	for _, ws := range view.WorkspacesOfRunner(runner) {
		ofRemovedRunner := ws.GetLost() && ws.GetLoss() == nil
		if ws.GetRestore() == nil && !ofRemovedRunner {
			all = append(all, expect(skerryv1.CopyWorkspace, ws, ws.GetHead(), ws.GetLost()))
		}
	}
	return all
}

// checkStore compares a runner's store with the state and records the differences.
// It runs before the runner gets calls or reports heads. A store cannot be replaced
// while its daemon runs, so all later heads descend from the checked ones.
func (m *Mover) checkStore(ctx context.Context, l *links.Link, expected []*skerryv1.ExpectedCopy) error {
	recorded := m.Store.Read().Runner(l.Name).GetStoreId()
	for last := false; !last; {
		page := expected[:min(len(expected), copiesPerCheck)]
		expected = expected[len(page):]
		last = len(expected) == 0
		op, err := m.checkCopies(ctx, l, recorded, page)
		if connect.CodeOf(err) == connect.CodeUnimplemented {
			return nil // an older runner
		}
		if err != nil {
			return err
		}
		// The identity comes last, so that an interrupted check is repeated in full.
		if !last || op.GetStoreId() == recorded || !m.Store.Read().Recovers() {
			op.StoreId = ""
		}
		if op.GetStoreId() == "" && len(op.GetFindings()) == 0 {
			continue
		}
		if _, err := m.Store.Apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_RecordStore{RecordStore: op}}); err != nil {
			return err
		}
	}
	l.Checked.Store(true)
	return nil
}

func (m *Mover) checkCopies(ctx context.Context, l *links.Link, storeID string, page []*skerryv1.ExpectedCopy) (*raftlogv1.RecordStore, error) {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	req := &skerryv1.CheckStoreRequest{StoreId: storeID, Copies: page}
	res, err := l.Store.CheckStore(ctx, connect.NewRequest(req))
	if err != nil {
		return nil, err
	}
	if n := len(res.Msg.GetCopies()); n != len(page) {
		return nil, fmt.Errorf("the runner checked %d of %d copies", n, len(page))
	}
	op := &raftlogv1.RecordStore{Runner: l.Name, StoreId: input.Clip(res.Msg.GetStoreId(), input.MaxDigest)}
	for i, got := range res.Msg.GetCopies() {
		want := page[i]
		// Only a lost workspace keeps a runner out while the cluster cannot record it.
		lost := !got.GetIntact() && want.GetKind() == skerryv1.CopyWorkspace
		if changed := got.GetIntact() == want.GetMissing(); !lost && (!changed || !m.Store.Read().Recovers()) {
			continue
		}
		m.Logger.WarnContext(ctx, "copy on a runner was lost or found", "runner", l.Name, "kind", want.GetKind(), "workspace", want.GetWorkspace(), "intact", got.GetIntact())
		op.Findings = append(op.Findings, &raftlogv1.Finding{Kind: want.GetKind(), Workspace: want.GetWorkspace(), Epoch: want.GetEpoch(),
			Intact: got.GetIntact(), Found: foundCopy(l.Name, got.GetFound()), BranchId: ids.New(ids.Branch, l.Number, m.Store.Now()).String()})
	}
	return op, nil
}

func foundCopy(runner string, ws *skerryv1.Workspace) *raftlogv1.Replica {
	head := raftHead(ws)
	if head.GetSeq() == 0 && head.GetEnvironments() == "" {
		return nil
	}
	return &raftlogv1.Replica{Runner: runner, Epoch: head.GetEpoch(), Seq: head.GetSeq(), Digest: head.GetDigest(), Commit: head.GetCommit(), Environments: head.GetEnvironments()}
}

// movesBundles reports whether history and environments can move between two runners.
func movesBundles(view state.Reader, from, to *links.Link) bool {
	return view.Recovers() && from != nil && to != nil && from.Checked.Load() && to.Checked.Load()
}

// CheckRunnerStore checks every copy that a runner should have.
func (m *Mover) CheckRunnerStore(ctx context.Context, l *links.Link) error {
	err := m.checkStore(ctx, l, expectedOn(m.Store.Read(), l.Name))
	if err == nil {
		m.Replicator.refreshDamage(ctx, l)
	}
	return err
}

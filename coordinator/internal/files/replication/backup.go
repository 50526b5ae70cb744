package replication

import (
	"cmp"
	"context"
	"math"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	backupv1 "skerry.internal/proto/skerry/backup/v1"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Backups implements backup.Kind for workspaces. An item's tree is a bundle.
type Backups struct {
	Mover    *Mover
	Restorer *Restorer
}

// Items implements backup.Kind.
func (b Backups) Items() (items []*backupv1.Item) {
	for _, ws := range b.Mover.Store.Read().WorkspacesAfter("", "", math.MaxInt) {
		items = append(items, &backupv1.Item{Id: ws.GetId(), Agent: ws.GetAgent()})
	}
	return items
}

// Offer implements backup.Kind.
func (b Backups) Offer(ctx context.Context, have *backupv1.Item) (*backupv1.Item, string, error) {
	m := b.Mover
	ws := m.Store.Read().Workspace(have.GetId())
	if ws == nil {
		return nil, "", nil
	}
	ws, err := m.latest(ctx, ws)
	if err != nil || ws == nil {
		return nil, "", err
	}
	head := ws.GetHead()
	if have.GetTree() != "" && have.GetCommit() == head.GetCommit() && have.GetEnvironmentsDigest() == head.GetEnvironments() {
		return have, "", nil
	}
	req := &skerryv1.OfferReplicaRequest{Workspace: ws.GetId(), Agent: ws.GetAgent(), Epoch: ws.GetEpoch(), Tree: head.GetDigest(), Commit: head.GetCommit(), Bundle: true}
	source := m.Links.Get(ws.GetReplica().GetRunner())
	if own, err := m.Router.Reach(ws); err == nil {
		source = own.Link
	} else if source == nil || state.Behind(ws) {
		return nil, "", err
	} else {
		req.Replica = true
	}
	offered, _, err := m.Replicator.offer(ctx, source, source.Name, req)
	if err != nil {
		return nil, "", err
	}
	if offered.GetBundle() == "" {
		return nil, "", problem.New(connect.CodeFailedPrecondition, problem.Unsupported, "upgrade the runners", "runner %q has no bundle of the workspace", source.Name)
	}
	item := &backupv1.Item{Kind: have.GetKind(), Id: ws.GetId(), Agent: ws.GetAgent(), Tree: offered.GetBundle(), Epoch: ws.GetEpoch(),
		Seq: head.GetSeq(), Snapshot: head.GetDigest(), Commit: head.GetCommit(), EnvironmentsDigest: offered.GetEnvironmentsDigest()}
	if req.GetReplica() {
		item.EnvironmentsDigest = head.GetEnvironments()
	}
	return item, source.Name, nil
}

// Missing implements backup.Kind.
func (b Backups) Missing(ctx context.Context, item *backupv1.Item) (bool, error) {
	m := b.Mover
	ws := m.Store.Read().Workspace(item.GetId())
	if ws.GetRestore() != nil && m.Router.Restorable(ws) { // as after an interrupted call
		if err := b.Restorer.restoreMoved(ctx, ws.GetId()); err != nil {
			return false, err
		}
	}
	// The link comes first, because a runner's losses are recorded before it has one.
	connected := m.Links.Get(ws.GetRunner()) != nil
	ws = m.Store.Read().Workspace(item.GetId())
	return ws != nil && (!connected || !m.Router.Restorable(ws)), nil
}

// Restore implements backup.Kind. A copy on a connected runner is preferred, unless the backup's is newer.
func (b Backups) Restore(ctx context.Context, req *backupv1.RestoreItemRequest, from *skerryv1.PullSource) (string, error) {
	m, item := b.Mover, req.GetItem()
	ws := m.Store.Read().Workspace(item.GetId())
	saved := &raftlogv1.Replica{Epoch: item.GetEpoch(), Seq: item.GetSeq(), Digest: item.GetSnapshot(), Commit: item.GetCommit(), Environments: item.GetEnvironmentsDigest()}
	to := cmp.Or(ws.GetVisitHome(), ws.GetHome())
	if m.Links.Get(to) == nil {
		to = ""
	}
	var err error
	if b.asNew(ws.GetReplica(), saved) || b.asNew(ws.GetLoss().GetFound(), saved) {
		ws, _, err = m.ReassignWorkspace(ctx, item.GetId(), to, req.GetAcceptLoss())
	} else if lacksChanges(saved, ws) && !req.GetAcceptLoss() {
		err = problem.New(connect.CodeFailedPrecondition, problem.ReplicaBehind, "bring its runner back with its data, or set acceptLoss (--accept-loss)",
			"the workspace changed after the backup: that has snapshot %d, and runner %q had %d", saved.GetSeq(), ws.GetRunner(), ws.GetHead().GetSeq())
	} else {
		ws, err = b.continueFrom(ctx, ws, to, saved, &skerryv1.PullReplicaRequest{Workspace: item.GetId(), Tree: item.GetSnapshot(), Bundle: item.GetTree(), Source: from})
	}
	if err != nil {
		return "", err
	}
	if err := b.Restorer.restoreMoved(ctx, ws.GetId()); err != nil {
		return "", err
	}
	_, err = m.Router.Reach(m.Store.Read().Workspace(ws.GetId()))
	return ws.GetRunner(), err
}

// asNew reports whether a copy is on a connected runner, and is no older than a backup's.
func (b Backups) asNew(other, saved *raftlogv1.Replica) bool {
	return b.Mover.Links.Get(other.GetRunner()) != nil && other.GetSeq() >= saved.GetSeq()
}

// lacksChanges reports whether the state records files or environments that a backup does not have.
// A backup is ahead of the snapshot that was saved with it if the workspace changed in between.
func lacksChanges(saved *raftlogv1.Replica, ws *raftlogv1.Workspace) bool {
	head := ws.GetHead()
	ahead := saved.GetEpoch() >= ws.GetEpoch() && saved.GetSeq() > head.GetSeq()
	same := saved.GetDigest() == head.GetDigest() && saved.GetEnvironments() == head.GetEnvironments()
	return !ahead && !same
}

// reserve chooses a runner and counts the move immediately, so that concurrent restores spread.
func (b Backups) reserve(ws *raftlogv1.Workspace, to string) (*links.Link, error) {
	b.Mover.choosing.Lock()
	defer b.Mover.choosing.Unlock()
	home, err := b.Mover.newHome(ws, to)
	if problem.Of(err).GetReason() == problem.NoRunner {
		return nil, problem.New(connect.CodeFailedPrecondition, problem.NoRunner, "start a runner of the same kind on which the agent has no workspace", "no runner can take it")
	} else if err != nil {
		return nil, err
	}
	b.Mover.countMove(ws.GetRunner(), home.Name)
	return home, nil
}

// continueFrom copies a bundle to a runner, and assigns the workspace to it.
func (b Backups) continueFrom(ctx context.Context, ws *raftlogv1.Workspace, to string, saved *raftlogv1.Replica, pull *skerryv1.PullReplicaRequest) (*raftlogv1.Workspace, error) {
	m := b.Mover
	home, err := b.reserve(ws, to)
	if err != nil {
		return nil, err
	}
	moved := false
	defer func() {
		if !moved {
			m.countMove(home.Name, ws.GetRunner())
		}
	}()
	if _, err := home.Transfers.PullReplica(ctx, connect.NewRequest(pull)); err != nil {
		return nil, &stepError{home.Name, err}
	}
	if err := m.vacate(ctx, ws, home); err != nil {
		return nil, err
	}
	if missing, err := b.Missing(ctx, &backupv1.Item{Id: ws.GetId()}); err != nil || !missing { // its runner returned during the copy
		return m.Store.Read().Workspace(ws.GetId()), err
	}
	saved.Runner = home.Name
	op := &raftlogv1.ReassignWorkspace{Workspace: ws.GetId(), Epoch: ws.GetEpoch(), To: home.Name, AcceptLoss: true, Backup: saved,
		BranchId: ids.New(ids.Branch, m.Store.Read().Runner(ws.GetRunner()).GetNumber(), m.Store.Now()).String()}
	answer, err := m.Store.Apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_ReassignWorkspace{ReassignWorkspace: op}})
	moved = err == nil
	return answer.GetWorkspace(), err
}

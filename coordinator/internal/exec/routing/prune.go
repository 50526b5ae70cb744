package routing

import (
	"context"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/base/rpcerr"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// historyPage is the longest list of revisions that a runner returns.
const historyPage = 1000

// Pruned says what a prune removes from a workspace.
type Pruned struct{ Snapshots, Logs bool }

// Copies erases what visits have left of a workspace on runners.
type Copies interface {
	// EraseCopies waits a limited time until the connected runners have erased the copies that are of no more use.
	// If anything is pruned, that includes all copies on runners that were visited earlier, unless the home is not connected.
	// It never includes a visitor's copy at its home.
	EraseCopies(ctx context.Context, workspace string, pruned Pruned)
}

// Replicas keeps copies of workspaces for recovery.
type Replicas interface {
	// RenewReplica tries for a limited time to replace a workspace's replica, if it has one, with its current history.
	RenewReplica(ctx context.Context, workspace string)
}

// pruneEverywhere prunes on the workspace's runner, and then in every copy from which the data could return.
func (s StorageService) pruneEverywhere(ctx context.Context, to Target, req *skerryv1.PruneStorageRequest) (*connect.Response[skerryv1.PruneStorageResponse], error) {
	id, home := to.Workspace.GetId(), to.Workspace.GetVisitHome()
	// The home's snapshots are replaced at the return, but its logs and worker files are not.
	needsHome := home != "" && (req.GetLogs() || req.GetWorkerFiles())
	if needsHome && s.Router.Links.Get(home) == nil {
		return nil, rpcerr.Unreachable(home)
	}
	// A copy from before the last move would keep the space in use. The copies on other runners also have logs.
	s.Copies.EraseCopies(ctx, id, Pruned{Logs: req.GetLogs()})
	res, err := forwardStorage(ctx, to, req, Repeatable, rpc.StorageServiceClient.PruneStorage)
	if err != nil {
		return nil, err
	}
	if res.Msg.GetRemovedSnapshots() > 0 {
		s.Copies.EraseCopies(ctx, id, Pruned{Snapshots: true})
		s.Replicas.RenewReplica(ctx, id)
	}
	if home == "" {
		return res, nil
	}
	freed, err := s.pruneAtHome(ctx, to, req)
	if err != nil && needsHome {
		return nil, err
	}
	res.Msg.FreedBytes = max(res.Msg.GetFreedBytes(), freed) // both runners had most of the data
	return res, nil
}

// pruneAtHome repeats a prune in the copy that a visiting workspace has left at its home.
// That copy keeps its last snapshot, from which the workspace continues if the visited runner is lost.
func (s StorageService) pruneAtHome(ctx context.Context, visited Target, req *skerryv1.PruneStorageRequest) (freed uint64, err error) {
	left := s.Router.copyAtHome(visited.Workspace)
	if left == nil {
		return 0, nil
	}
	home, err := s.Router.Reach(AsWorkspace(left))
	if err != nil {
		return 0, err
	}
	req = proto.CloneOf(req)
	if req.KeepSnapshots != nil {
		kept, err := countSnapshots(ctx, visited, left)
		if err != nil {
			return 0, err
		}
		req.KeepSnapshots = new(max(1, kept))
	}
	res, err := forwardStorage(ctx, home, req, Repeatable, rpc.StorageServiceClient.PruneStorage)
	return msgOf(res).GetFreedBytes(), err
}

// countSnapshots returns how many snapshots of a workspace's history are also part of an older copy.
func countSnapshots(ctx context.Context, to Target, older *raftlogv1.Branch) (count uint32, err error) {
	for list := (&skerryv1.HistoryRequest{Limit: historyPage}); ; {
		page, err := Forward(ctx, to, list, to.Link.Workspaces.History, Reads)
		if err != nil {
			return 0, err
		}
		for _, r := range page.Msg.GetRevisions() {
			if r.GetSnapshot().GetSeq() <= older.GetSeq() {
				count++
			}
		}
		list.PageToken = page.Msg.GetNextPageToken()
		if list.GetPageToken() == "" {
			return count, nil
		}
	}
}

// copyAtHome returns the branch that a visiting workspace has left at its home, or nil.
func (c *Router) copyAtHome(ws *raftlogv1.Workspace) (last *raftlogv1.Branch) {
	for _, b := range c.Store.Read().BranchesOfWorkspace(ws.GetId()) {
		if b.GetRunner() == ws.GetVisitHome() && b.GetEpoch() > last.GetEpoch() {
			last = b
		}
	}
	return last
}

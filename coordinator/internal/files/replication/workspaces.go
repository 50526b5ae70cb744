package replication

import (
	"cmp"
	"context"
	"fmt"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// WorkspaceService implements skerry.v1.WorkspaceService.
type WorkspaceService struct {
	rpc.UnimplementedWorkspaceServiceHandler // forwarded by rule
	Store                                    statestore.Store
	Links                                    links.Directory
	Mover                                    *Mover
	Replicator                               *Replicator
	Router                                   router
	Storage                                  routing.StorageService
}

// ListWorkspaces implements WorkspaceServiceHandler. A runner that is linked
// tells its workspace's state itself, since the replicated one may be a moment
// behind; of others it is as they last reported.
func (s *WorkspaceService) ListWorkspaces(ctx context.Context, req *connect.Request[skerryv1.ListWorkspacesRequest]) (*connect.Response[skerryv1.ListWorkspacesResponse], error) {
	out := &skerryv1.ListWorkspacesResponse{}
	id := auth.Caller(ctx)
	if req.Msg.GetAll() {
		return s.listAll(s.Store.Read(), id, req.Msg)
	}
	for _, ws := range id.UsableWorkspaces(s.Store.Read()) {
		if wanted(req.Msg, ws) && (ws.GetAgent() == id.Subject || req.Msg.GetDescendants() || req.Msg.GetAgent() != "") {
			out.Workspaces = append(out.Workspaces, s.current(ctx, ws))
		}
	}
	return connect.NewResponse(out), nil
}

// RepairWorkspace implements WorkspaceServiceHandler.
func (s *WorkspaceService) RepairWorkspace(ctx context.Context, req *connect.Request[skerryv1.RepairWorkspaceRequest]) (*connect.Response[skerryv1.RepairWorkspaceResponse], error) {
	to, err := s.Storage.RouteMaintenance(ctx, req.Msg.GetWorkspace())
	if err != nil {
		return nil, err
	}
	return routing.Forward(ctx, to, req.Msg, to.Link.Workspaces.RepairWorkspace, routing.Repeatable)
}

func (s *WorkspaceService) current(ctx context.Context, ws *raftlogv1.Workspace) *skerryv1.Workspace {
	known := s.knownWorkspace(ws)
	live := s.Router.LiveWorkspace(ctx, ws, links.CurrentTimeout)
	if live.GetId() != ws.GetId() {
		return known
	}
	live.Replication, live.DeletionId, live.Damage = known.GetReplication(), known.GetDeletionId(), known.GetDamage()
	live.Runner, live.Visiting = known.GetRunner(), known.GetVisiting()
	return live
}

// knownWorkspace is a workspace as its runner last reported it, but not as ready
// where no call would reach it.
func (s *WorkspaceService) knownWorkspace(ws *raftlogv1.Workspace) *skerryv1.Workspace {
	out := s.apiWorkspace(ws)
	switch {
	case ws.GetLost():
		cause, remedy := state.DescribeLoss(ws)
		out.State, out.Detail = skerryv1.WorkspaceLost, cause+"; "+remedy
	case out.State == skerryv1.WorkspaceReady && s.Links.Open(ws.GetRunner()) == nil:
		out.State, out.Detail = skerryv1.WorkspaceUnreachable, fmt.Sprintf("its runner %q is not connected", ws.GetRunner())
	}
	return out
}

func (s *WorkspaceService) apiWorkspace(ws *raftlogv1.Workspace) *skerryv1.Workspace {
	out := &skerryv1.Workspace{Id: ws.GetId(), Agent: ws.GetAgent(), Runner: state.HomeOf(ws), Epoch: ws.GetEpoch(),
		State: skerryv1.WorkspaceReady}
	if ws.GetVisitHome() != "" {
		out.Visiting = ws.GetRunner()
	}
	out.Replication = s.Replicator.replicationOf(ws)
	out.Damage = s.Replicator.Damage.Of(ws.GetRunner(), skerryv1.CopyWorkspace, ws.GetId()).String()
	out.DeletionId = cmp.Or(ws.GetDeletion(), s.Store.Read().Agent(ws.GetAgent()).GetDeletion())
	head := ws.GetHead()
	if head == nil {
		return out
	}
	out.State, out.Detail, out.EnvironmentsDigest = head.GetState(), head.GetDetail(), head.GetEnvironments()
	if head.GetSeq() > 0 {
		out.Head = &skerryv1.Snapshot{Digest: head.GetDigest(), Parent: head.GetParent(), Commit: head.GetCommit(), Seq: head.GetSeq(), Bytes: head.GetBytes()}
		out.Usage = &skerryv1.WorkspaceUsage{Bytes: head.GetBytes(), Entries: head.GetEntries()}
	}
	return out
}

package replication

import (
	"context"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	leastReplicaInterval = 10
	mostReplicaInterval  = 7 * 24 * 3600
)

// ListBranches implements WorkspaceServiceHandler.
func (s *WorkspaceService) ListBranches(ctx context.Context, req *connect.Request[skerryv1.ListBranchesRequest]) (*connect.Response[skerryv1.ListBranchesResponse], error) {
	view, id := s.Store.Read(), auth.Caller(ctx)
	list := id.UsableWorkspaces(s.Store.Read())
	if name := req.Msg.GetWorkspace(); name != "" {
		ws := view.Workspace(name)
		if !id.MayUse(s.Store.Read(), ws) && (id.Role != skerryv1.RoleAdmin || ws == nil) {
			return nil, problem.Missing("workspace", "no such workspace")
		}
		list = []*raftlogv1.Workspace{ws}
	}
	out := &skerryv1.ListBranchesResponse{}
	for _, ws := range list {
		for _, b := range view.BranchesOfWorkspace(ws.GetId()) {
			if !id.Allows(b.GetRunner()) || b.GetCopy() {
				continue
			}
			out.Branches = append(out.Branches, s.apiBranch(b))
		}
	}
	return connect.NewResponse(out), nil
}

func (s *WorkspaceService) apiBranch(b *raftlogv1.Branch) *skerryv1.Branch {
	if b == nil {
		return nil
	}
	out := &skerryv1.Branch{Id: b.GetId(), Workspace: b.GetWorkspace(), Agent: b.GetAgent(), Runner: b.GetRunner(), Epoch: b.GetEpoch(),
		State: b.GetState(), Created: b.GetCreated(), DeletionId: b.GetDeletion(), Damage: s.Replicator.branchDamage(b).String()}
	if b.GetSeq() > 0 {
		out.Head = &skerryv1.Snapshot{Digest: b.GetDigest(), Commit: b.GetCommit(), Seq: b.GetSeq(), Bytes: b.GetBytes()}
	}
	return out
}

// SetReplication implements WorkspaceServiceHandler.
func (s *WorkspaceService) SetReplication(ctx context.Context, req *connect.Request[skerryv1.SetReplicationRequest]) (*connect.Response[skerryv1.SetReplicationResponse], error) {
	view, id := s.Store.Read(), auth.Caller(ctx)
	ws := view.Workspace(req.Msg.GetWorkspace())
	if ws == nil || (!id.MayUse(s.Store.Read(), ws) && id.Role != skerryv1.RoleAdmin) {
		return nil, problem.Missing("workspace", "no such workspace")
	}
	interval := req.Msg.GetIntervalS()
	switch req.Msg.GetPolicy() {
	case skerryv1.ReplicateInterval:
		if interval < leastReplicaInterval || interval > mostReplicaInterval {
			return nil, problem.Invalid("intervalS", "use 10 to 604800 seconds", "is %d seconds", interval)
		}
	case "", skerryv1.ReplicateNone, skerryv1.ReplicateOnCommit:
		if interval != 0 {
			return nil, problem.Invalid("intervalS", "leave it out, or set policy to interval", "can be set only when policy is interval")
		}
	default:
		return nil, problem.Invalid("policy", "use none, on_commit or interval, or omit it for the cluster's default", "unknown policy")
	}
	if to := req.Msg.GetTarget(); to != "" {
		if err := routing.CheckRunner(view, id, to, "target"); err != nil {
			return nil, err
		}
		if view.Pilot(to) != nil {
			return nil, problem.Invalid("target", "name a runner that stays", "%q is a pilot", to)
		}
		if to == ws.GetRunner() {
			return nil, problem.Invalid("target", "name another runner", "the workspace itself is on runner %q", to)
		}
	}
	answer, err := s.Store.Apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_SetReplication{SetReplication: &raftlogv1.SetReplication{
		Workspace: ws.GetId(), Policy: req.Msg.GetPolicy(), IntervalS: interval, Target: req.Msg.GetTarget()}}})
	if err != nil {
		return nil, err
	}
	return connect.NewResponse(&skerryv1.SetReplicationResponse{Workspace: s.apiWorkspace(answer.GetWorkspace())}), nil
}

// ReassignWorkspace implements WorkspaceServiceHandler.
func (s *WorkspaceService) ReassignWorkspace(ctx context.Context, req *connect.Request[skerryv1.ReassignWorkspaceRequest]) (*connect.Response[skerryv1.ReassignWorkspaceResponse], error) {
	ws, branch, err := s.Mover.ReassignWorkspace(ctx, req.Msg.GetWorkspace(), req.Msg.GetTo(), req.Msg.GetAcceptLoss())
	if err != nil {
		return nil, err
	}
	return connect.NewResponse(&skerryv1.ReassignWorkspaceResponse{Workspace: s.apiWorkspace(ws), Branch: s.apiBranch(branch)}), nil
}

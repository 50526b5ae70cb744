package toolservice

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/coordinator/internal/access/audit"
	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/records"
	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	approvalKind = "approval"
	approvalLife = 24 * time.Hour
	pending      = "pending"
	// familyApprovals limits the open requests of an agent and its descendants.
	familyApprovals = 100
	shownBytes      = 32 << 10
)

func approvalOf(r *raftlogv1.Record) *skerryv1.Approval {
	a := &skerryv1.Approval{}
	_ = proto.Unmarshal(r.Value, a) // written by saveApproval
	a.Created = r.Created
	return a
}

func (s *Service) saveApproval(ctx context.Context, a *skerryv1.Approval, version uint32) error {
	value, err := proto.Marshal(a)
	if err == nil {
		_, err = s.Records.Put(ctx, &raftlogv1.Record{Scope: records.Cluster, Kind: approvalKind, Name: a.Id, Agent: a.Agent, Value: value,
			Expires: timestamppb.New(s.Records.Store.Now().Add(approvalLife))}, new(uint64(version)))
	}
	return err
}

// RequestApproval implements ToolServiceHandler. The id derives from the whole call,
// so a decision covers no other.
func (s *Service) RequestApproval(ctx context.Context, req *connect.Request[skerryv1.RequestApprovalRequest]) (*connect.Response[skerryv1.RequestApprovalResponse], error) {
	m, agent := req.Msg, auth.Caller(ctx).Subject
	shown := strings.ToValidUTF8(m.Arguments[:min(len(m.Arguments), shownBytes)], "")
	a := &skerryv1.Approval{Id: fmt.Sprintf("ap_%.20x", sha256.Sum256([]byte(agent+"\x00"+m.Tool+"\x00"+m.Arguments))), Agent: agent, Tool: m.Tool,
		Arguments: shown, OmittedBytes: uint64(len(m.Arguments) - len(shown)), State: pending}
	waiting, cancel := context.WithTimeout(ctx, time.Duration(min(m.WaitMs, 30000))*time.Millisecond)
	defer cancel()
	record := func() {}
	if len(s.Records.List(records.Cluster, approvalKind, a.Id)) > 0 { // the caller polls for the decision
		record = audit.Unchanged(ctx)
	}
	for {
		changed := s.Records.Store.Changed()
		now, err := s.advance(ctx, a)
		if problem.Of(err).GetReason() == problem.VersionConflict {
			continue
		}
		if err != nil || now.State != pending {
			record()
		} else if task.AwaitChange(waiting, changed, task.Debounce) {
			continue
		}
		return connect.NewResponse(&skerryv1.RequestApprovalResponse{Approval: now}), err
	}
}

// advance stores a new request, or uses up the decision on a known one.
func (s *Service) advance(ctx context.Context, a *skerryv1.Approval) (_ *skerryv1.Approval, err error) {
	if found := s.Records.List(records.Cluster, approvalKind, a.Id); len(found) > 0 {
		if a = approvalOf(found[0]); a.State != pending {
			_, err = s.Records.Put(ctx, &raftlogv1.Record{Scope: records.Cluster, Kind: approvalKind, Name: a.Id}, new(uint64(found[0].Version)))
		}
		return a, err
	}
	view := s.Records.Store.Read()
	foreign := func(r *raftlogv1.Record) bool { return view.Root(r.Agent) != view.Root(a.Agent) }
	if len(slices.DeleteFunc(s.Records.List(records.Cluster, approvalKind, ""), foreign)) >= familyApprovals {
		return nil, problem.Limit("", "100 open approval requests", "repeat the earlier calls once they are decided")
	}
	return a, s.saveApproval(ctx, a, 0)
}

// ListApprovals implements ApprovalServiceHandler.
func (s *Service) ListApprovals(context.Context, *connect.Request[skerryv1.ListApprovalsRequest]) (*connect.Response[skerryv1.ListApprovalsResponse], error) {
	out := &skerryv1.ListApprovalsResponse{}
	for _, r := range s.Records.List(records.Cluster, approvalKind, "") {
		out.Approvals = append(out.Approvals, approvalOf(r))
	}
	slices.SortStableFunc(out.Approvals, func(a, b *skerryv1.Approval) int { return a.Created.AsTime().Compare(b.Created.AsTime()) })
	return connect.NewResponse(out), nil
}

// DecideApproval implements ApprovalServiceHandler.
func (s *Service) DecideApproval(ctx context.Context, req *connect.Request[skerryv1.DecideApprovalRequest]) (*connect.Response[skerryv1.DecideApprovalResponse], error) {
	found := s.Records.List(records.Cluster, approvalKind, req.Msg.ApprovalId)
	switch {
	case req.Msg.ApprovalId == "" || len(found) == 0:
		return nil, problem.Missing("approvalId", "no such request; it may have been used or have expired")
	case len(req.Msg.Reason) > 1000:
		return nil, problem.Limit("reason", "1000 bytes", "shorten it")
	}
	a := approvalOf(found[0])
	a.State, a.Reason, a.DecidedBy = "denied", req.Msg.Reason, auth.Caller(ctx).Subject
	if req.Msg.Approve {
		a.State = "approved"
	}
	if err := s.saveApproval(ctx, a, found[0].Version); err != nil {
		return nil, err
	}
	text := strings.TrimSuffix(a.Tool+" was "+a.State+": "+a.Reason, ": ")
	return connect.NewResponse(&skerryv1.DecideApprovalResponse{Approval: a}), s.post(ctx, &raftlogv1.InboxEntry{Agent: a.Agent, Kind: approvalKind, Id: a.Id, Text: text})
}

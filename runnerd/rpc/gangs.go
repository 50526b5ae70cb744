package rpc

import (
	"cmp"
	"context"
	"encoding/json"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/internal/api/visit"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/execution"
	"skerry.internal/runnerd/internal/exec/rankcopy"
	"skerry.internal/runnerd/transfer"
)

// gangCalls is GangControlService.
type gangCalls struct {
	gangs      *execution.Gangs
	copies     *rankcopy.Copies
	transfers  *transfer.Manager
	executions executions
	jobs       npuCalls
}

// GetGang implements GangControlService.
func (s gangCalls) GetGang(ctx context.Context, req *connect.Request[skerryv1.GetGangRequest]) (*connect.Response[skerryv1.GetGangResponse], error) {
	gang, err := s.gangs.Get(ctx, req.Msg)
	return answer(&skerryv1.GetGangResponse{Gang: gang}, err)
}

// PlaceGang implements GangControlService.
func (s gangCalls) PlaceGang(ctx context.Context, req *connect.Request[skerryv1.PlaceGangRequest]) (*connect.Response[skerryv1.PlaceGangResponse], error) {
	gang, err := s.gangs.Place(ctx, req.Msg)
	return answer(&skerryv1.PlaceGangResponse{Gang: gang}, err)
}

// ReportRank implements GangControlService.
func (s gangCalls) ReportRank(ctx context.Context, req *connect.Request[skerryv1.ReportRankRequest]) (*connect.Response[skerryv1.ReportRankResponse], error) {
	return answer(s.gangs.Report(ctx, req.Msg))
}

// OrderRank implements GangControlService.
func (s gangCalls) OrderRank(_ context.Context, req *connect.Request[skerryv1.OrderRankRequest]) (*connect.Response[skerryv1.OrderRankResponse], error) {
	return answer(&skerryv1.OrderRankResponse{}, s.gangs.Order(req.Msg))
}

// OfferGang implements GangControlService.
func (s gangCalls) OfferGang(ctx context.Context, req *connect.Request[skerryv1.OfferGangRequest]) (*connect.Response[skerryv1.OfferGangResponse], error) {
	request, env, err := s.gangs.Source(ctx, req.Msg.GetId())
	out := &skerryv1.OfferGangResponse{Request: request, Environment: env, Peer: s.transfers.Address()}
	if err == nil && env != nil {
		var used usedEnvironment
		err = json.Unmarshal(env, &used)
		out.EnvironmentTree = used.Revision.Digest
	}
	return answer(out, err)
}

// PollRank implements GangControlService.
func (s gangCalls) PollRank(ctx context.Context, req *connect.Request[skerryv1.PollRankRequest]) (*connect.Response[skerryv1.PollRankResponse], error) {
	report, record, err := s.gangs.Poll(ctx, req.Msg)
	if rank := report.GetMember().GetRank(); err == nil && report.GetMember().GetDrained() && rank.GetStarted() != nil {
		if branch, expires, err := s.copies.Keep(ctx, record); err == nil {
			rank.Branch, rank.BranchExpires = branch, timestamppb.New(expires)
		} else {
			rank.Verdict.Detail = strings.TrimPrefix(rank.Verdict.Detail+"; its runner could not keep its files", "; ")
		}
	}
	return answer(&skerryv1.PollRankResponse{Report: report}, err)
}

// makeRank completes the launch of a rank. Rank 0 keeps what the others are made from.
func (s *submitter) makeRank(ctx context.Context, req connect.AnyRequest, record *skerryv1.Execution, l *execution.Launch) (err error) {
	if j := joinerOf(ctx); j != nil {
		return j.apply(record, l)
	}
	if l.Rank == nil || l.Rank.Size == 1 {
		return nil
	}
	token, delegated := strings.CutSuffix(req.Header().Get(skerryv1.HeaderCaller), skerryv1.DelegatedCaller)
	need := &skerryv1.Held{TokenId: token, Delegated: delegated, Nodes: uint32(l.Rank.Size), Volumes: l.Attachments.Volumes,
		Cpus: l.Resources.CPUs, Memory: uint64(l.Resources.Memory), TimeoutS: uint32(l.Timeout / time.Second)}
	if l.Devices != nil {
		need.Npus = uint32(l.Devices.Count)
	}
	request, _ := ctx.Value(rankRequestKey{}).(*skerryv1.HeldRequest)
	request = cmp.Or(request, &skerryv1.HeldRequest{})
	switch m := req.Any().(type) {
	case *skerryv1.RunShellRequest:
		request.Request, need.Selector = &skerryv1.HeldRequest_Shell{Shell: m}, m.GetOptions().GetRunnerSelector()
	case *skerryv1.RunCommandRequest:
		request.Request, need.Selector = &skerryv1.HeldRequest_Command{Command: m}, m.GetOptions().GetRunnerSelector()
	case *skerryv1.SubmitJobRequest:
		request.Request = &skerryv1.HeldRequest_Job{Job: m}
	}
	if request.Skills, err = visit.ReadSkills(req.Header()); err != nil {
		return err
	}
	if !s.hasDeadline() { // pilots have equal defaults, and refuse a named limit that passes their job's end
		request = withTimeout(request, need.TimeoutS)
	}
	if l.Rank.Request, err = proto.Marshal(request); err != nil {
		return err
	}
	if l.Rank.Need, err = proto.Marshal(need); err != nil || record.GetEnvironment() == nil {
		return err
	}
	l.Rank.Environment, err = s.encodeEnvironment(ctx, req.Header(), record.GetEnvironment())
	return err
}

// withTimeout returns a copy of a command's request that names its time limit, so that no rank gets its own runner's default.
func withTimeout(request *skerryv1.HeldRequest, seconds uint32) *skerryv1.HeldRequest {
	request = proto.CloneOf(request)
	if options := cmp.Or(request.GetShell().GetOptions(), request.GetCommand().GetOptions()); options != nil {
		options.TimeoutS = seconds
	}
	return request
}

// hasDeadline reports whether the runner is a pilot whose job has a time limit.
func (s *submitter) hasDeadline() bool {
	if s.allocation == nil {
		return false
	}
	status, _ := s.allocation.Status()
	return status.GetCutoff() != nil
}

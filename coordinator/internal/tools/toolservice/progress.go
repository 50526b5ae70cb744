package toolservice

import (
	"context"
	"slices"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/encoding/protojson"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/internal/api/toolspec"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const maxProgress = 50

// GetProgress implements ProgressServiceHandler. Workers write the records, so one
// that cannot be decoded is left out instead of failing the call for the whole project.
func (s *Service) GetProgress(ctx context.Context, _ *connect.Request[skerryv1.GetProgressRequest]) (*connect.Response[skerryv1.GetProgressResponse], error) {
	decode := protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal
	plans, morePlans := s.recent(ctx, "plan")
	runs, moreRuns := s.recent(ctx, "evolve")
	out := &skerryv1.GetProgressResponse{Truncated: morePlans || moreRuns}
	for _, r := range plans {
		if plan := (&skerryv1.AgentPlan{}); decode(r.Value, plan) == nil {
			plan.Agent, plan.Updated = r.Agent, r.Updated
			if r.Name == r.Agent+toolspec.SubagentPlan {
				plan.Agent = r.Name
			}
			out.Plans = append(out.Plans, plan)
		}
	}
	for _, r := range runs {
		if run := (&skerryv1.EvolveRun{}); decode(r.Value, run) == nil {
			run.Agent, run.Updated = r.Agent, r.Updated
			out.EvolveRuns = append(out.EvolveRuns, run)
		}
	}
	return connect.NewResponse(out), nil
}

// recent returns the project's records of a kind, the caller's first and then by age.
func (s *Service) recent(ctx context.Context, kind string) (found []*raftlogv1.Record, more bool) {
	agent := auth.Caller(ctx).Subject
	found = s.Records.List(scope(ctx, true), kind, "")
	slices.SortStableFunc(found, func(a, b *raftlogv1.Record) int {
		switch {
		case a.Agent == agent && b.Agent != agent:
			return -1
		case a.Agent != agent && b.Agent == agent:
			return 1
		}
		return b.Updated.AsTime().Compare(a.Updated.AsTime())
	})
	return found[:min(len(found), maxProgress)], len(found) > maxProgress
}

package runners

import (
	"context"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/audit"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// UIDs implements skerry.v1.UIDService.
type UIDs struct {
	Store statestore.Store
}

// AssignUID implements UIDServiceHandler. Only an agent's first runner waits for the Raft log.
func (u UIDs) AssignUID(ctx context.Context, req *connect.Request[skerryv1.AssignUIDRequest]) (*connect.Response[skerryv1.AssignUIDResponse], error) {
	view, m := u.Store.Read(), req.Msg
	if !view.AssignsUIDs() {
		return nil, problem.New(connect.CodeUnimplemented, problem.UpgradePending, "upgrade every coordinator", "the cluster does not assign UIDs yet")
	}
	op := &raftlogv1.AssignUID{First: m.GetFirst(), End: m.GetEnd(), LocalEnd: m.GetLocalEnd(), LowestAssigned: m.GetLowestAssigned()}
	op.Agent = view.Agent(m.GetAgent()).GetName() // an unknown name stays out of the log
	plan := view.PlanUID(op)
	if op.GetAgent() == "" || plan.Recorded() { // a runner reports at each connection
		audit.Unchanged(ctx)
	}
	if !plan.Recorded() {
		if _, err := u.Store.Apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_AssignUid{AssignUid: op}}); err != nil {
			return nil, err
		}
		plan = u.Store.Read().PlanUID(op)
	}
	if !plan.Recorded() {
		return nil, problem.New(connect.CodeUnavailable, problem.OutcomeUnknown, "repeat the call", "the cluster's state changed during the call").Retry()
	}
	return connect.NewResponse(&skerryv1.AssignUIDResponse{Uid: plan.UID, LocalEnd: plan.LocalEnd}), nil
}

package reclaim

import (
	"cmp"
	"context"
	"slices"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// MaxUndoPeriod limits how long a deletion can stay pending.
const MaxUndoPeriod = 90 * 24 * time.Hour

// Service implements skerry.v1.DeletionService.
type Service struct {
	Store      statestore.Store
	Links      links.Directory
	UndoPeriod time.Duration
}

// DeleteWorkspace implements DeletionServiceHandler.
func (s *Service) DeleteWorkspace(ctx context.Context, req *connect.Request[skerryv1.DeleteWorkspaceRequest]) (*connect.Response[skerryv1.DeleteWorkspaceResponse], error) {
	d, err := s.schedule(ctx, &raftlogv1.Deletion{Kind: skerryv1.DeletesWorkspace, Target: req.Msg.GetWorkspace()}, req.Msg.GetOptions())
	if err != nil {
		return nil, err
	}
	return connect.NewResponse(&skerryv1.DeleteWorkspaceResponse{Deletion: d}), nil
}

// DeleteBranch implements DeletionServiceHandler.
func (s *Service) DeleteBranch(ctx context.Context, req *connect.Request[skerryv1.DeleteBranchRequest]) (*connect.Response[skerryv1.DeleteBranchResponse], error) {
	d, err := s.schedule(ctx, &raftlogv1.Deletion{Kind: skerryv1.DeletesBranch, Target: req.Msg.GetBranch()}, req.Msg.GetOptions())
	if err != nil {
		return nil, err
	}
	return connect.NewResponse(&skerryv1.DeleteBranchResponse{Deletion: d}), nil
}

// PurgeAgent implements DeletionServiceHandler.
func (s *Service) PurgeAgent(ctx context.Context, req *connect.Request[skerryv1.PurgeAgentRequest]) (*connect.Response[skerryv1.PurgeAgentResponse], error) {
	name := req.Msg.GetAgent()
	d, err := s.schedule(ctx, &raftlogv1.Deletion{Kind: skerryv1.DeletesAgent, Target: name, Agents: family(s.Store.Read(), name, req.Msg.GetDescendants())}, req.Msg.GetOptions())
	if err != nil {
		return nil, err
	}
	return connect.NewResponse(&skerryv1.PurgeAgentResponse{Deletion: d}), nil
}

func (s *Service) schedule(ctx context.Context, d *raftlogv1.Deletion, opts *skerryv1.DeletionOptions) (*skerryv1.Deletion, error) {
	period, view := s.UndoPeriod, s.Store.Read()
	if opts != nil && opts.UndoS != nil {
		period = time.Duration(opts.GetUndoS()) * time.Second
	}
	if period > MaxUndoPeriod {
		return nil, problem.Limit("options.undoS", "7776000 seconds", "use a shorter undo period")
	}
	if failure := view.CheckDeletion(d); failure != nil {
		return nil, withRemedy(rpcerr.Refusal(failure))
	}
	items := s.measure(ctx, view, d)
	for _, item := range items {
		d.Bytes += item.GetBytes()
	}
	now := s.Store.Now()
	d.Due, d.RequestedBy = timestamppb.New(now.Add(period)), auth.Caller(ctx).Subject
	if !opts.GetDryRun() {
		d.Id = ids.New(ids.Deletion, 0, now).String()
		answer, err := s.Store.Apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_ScheduleDeletion{ScheduleDeletion: d}})
		if err != nil {
			return nil, err
		}
		d = answer.GetDeletion()
	}
	out := apiDeletion(d)
	out.Items = items
	return out, nil
}

// listedBy has the remedy for each field that names a missing object.
var listedBy = map[string]string{
	"workspace":  "use an id from skerry workspace list --all",
	"branch":     "use an id from skerry workspace branches WORKSPACE",
	"agent":      "use a name from skerry agent list",
	"deletionId": "use the id of a pending deletion from skerry deletion list",
}

func withRemedy(e *problem.Error) *problem.Error {
	switch {
	case e.Reason == problem.NotFound:
		e.Remedy = cmp.Or(listedBy[e.Field], e.Remedy)
	case e.Field == "descendants":
		e.Remedy = "set descendants (--descendants) to purge them too"
	case e.Reason == problem.InvalidArgument:
		e.Remedy = "archive the agent first"
	}
	return e
}

// ListDeletions implements DeletionServiceHandler.
func (s *Service) ListDeletions(context.Context, *connect.Request[skerryv1.ListDeletionsRequest]) (*connect.Response[skerryv1.ListDeletionsResponse], error) {
	out := &skerryv1.ListDeletionsResponse{}
	for _, d := range s.Store.Read().Deletions() {
		out.Deletions = append(out.Deletions, apiDeletion(d))
	}
	return connect.NewResponse(out), nil
}

// UndoDeletion implements DeletionServiceHandler.
func (s *Service) UndoDeletion(ctx context.Context, req *connect.Request[skerryv1.UndoDeletionRequest]) (*connect.Response[skerryv1.UndoDeletionResponse], error) {
	id := req.Msg.GetDeletionId()
	if d := s.Store.Read().Deletion(id); d == nil || d.GetExecuted() {
		return nil, problem.Missing("deletionId", "no deletion %.64q is in its undo period", id)
	}
	answer, err := s.Store.Apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_UndoDeletion{UndoDeletion: &raftlogv1.DeletionStep{Id: id}}})
	if err != nil {
		return nil, err
	}
	out := apiDeletion(answer.GetDeletion())
	out.State = skerryv1.DeletionUndone
	return connect.NewResponse(&skerryv1.UndoDeletionResponse{Deletion: out}), nil
}

func apiDeletion(d *raftlogv1.Deletion) *skerryv1.Deletion {
	out := &skerryv1.Deletion{Id: d.GetId(), Kind: d.GetKind(), Target: d.GetTarget(), State: skerryv1.DeletionPending, Due: d.GetDue(), Bytes: d.GetBytes(),
		Agents: d.GetAgents(), WaitingFor: runnersOf(d), RequestedBy: d.GetRequestedBy()}
	switch {
	case d.GetId() == "":
		out.State = skerryv1.DeletionDryRun
	case d.GetExecuted():
		out.State = skerryv1.DeletionErasing
	}
	return out
}

// runnersOf lists the runners that a deletion waits for.
func runnersOf(d *raftlogv1.Deletion) (names []string) {
	for _, e := range d.GetErasures() {
		names = append(names, e.GetRunner())
	}
	slices.SortFunc(names, cmp.Compare)
	return slices.Compact(names)
}

package runners

import (
	"context"
	"fmt"
	"strings"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/api/action"
	pki "skerry.internal/proto/identity"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const removalRemedy = "drain it with --migrate first (skerry runner drain), or use --force and lose the data that has no other copy"

// holdings knows the instances and named images that only one runner has. Nil means unknown.
type holdings interface {
	Ask(ctx context.Context, runner string) *raftlogv1.Holdings
	Last(runner string) *raftlogv1.Holdings
	Describe(held *raftlogv1.Holdings) []string
	ReportLoss(ctx context.Context, runner, event string, lost *raftlogv1.Holdings)
}

// RemoveRunner implements RunnerServiceHandler. The runner's tokens and
// certificate are void with it, so that it does not come back by itself.
func (s *Service) RemoveRunner(ctx context.Context, req *connect.Request[skerryv1.RemoveRunnerRequest]) (*connect.Response[skerryv1.RemoveRunnerResponse], error) {
	name, view := req.Msg.GetRunner(), s.Store.Read()
	if view.Runner(name) == nil {
		return nil, routing.UnknownRunner(view, auth.Caller(ctx), name, "runner")
	}
	if id := s.onlyGoodCopy(view, name); id != "" && !req.Msg.GetForce() {
		return nil, problem.New(connect.CodeFailedPrecondition, problem.RunnerInUse, "keep it up until the repair has finished, or use --force and lose what is damaged",
			"runner %q has %s, whose other copies are damaged", name, id)
	}
	lost, err := s.checkHoldings(ctx, name, req.Msg.GetForce())
	if err != nil {
		return nil, err
	}
	dependents := s.Dependents(name)
	if dependents != "" && !req.Msg.GetForce() {
		return nil, problem.New(connect.CodeFailedPrecondition, problem.RunnerInUse, "",
			"runner %q has the only complete copy of an image that is read on demand by %s", name, dependents).
			Suggest("drain it while it is up (%s), or use --force and let those reads fail", action.DrainRunner)
	}
	queued, reportCommands := s.Removing(ctx, name)
	if queued > 0 && !req.Msg.GetForce() {
		return nil, problem.New(connect.CodeFailedPrecondition, problem.RunnerInUse, "keep it up until they have started, cancel them, or use --force and lose them",
			"runner %q has queued %d commands that wait for other runners", name, queued)
	}
	answer, err := s.Store.Apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_RemoveRunner{RemoveRunner: &raftlogv1.RemoveRunner{Name: name, Force: req.Msg.GetForce()}}})
	if err != nil {
		return nil, removalRefused(err)
	}
	s.Holdings.ReportLoss(ctx, name, "was removed", lost)
	reportCommands(ctx)
	if view.Holder(pki.RoleRunner, name) != nil {
		_, err := s.Store.Apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_DenyMember{DenyMember: &raftlogv1.DenyMember{Role: pki.RoleRunner, Name: name}}})
		if err != nil {
			return nil, err
		}
	}
	out := &skerryv1.RemoveRunnerResponse{Runner: s.apiRunner(answer.GetRunner()), Losses: s.Holdings.Describe(lost)}
	if lost == nil {
		out.Losses = []string{"any instances and named images that it had; they are unknown, so no agent was notified"}
	}
	if queued > 0 {
		out.Losses = append(out.Losses, fmt.Sprintf("%d queued commands", queued))
	}
	if dependents != "" {
		out.Losses = append(out.Losses, "the only complete copy of an image that is read on demand by "+dependents)
	}
	for _, ws := range s.Store.Read().WorkspacesOfRunner(name) {
		if ws.GetVisitHome() == "" {
			out.LostWorkspaces = append(out.LostWorkspaces, ws.GetId())
		}
	}
	if visitors := countVisitors(view, name); visitors > 0 {
		out.Losses = append(out.Losses, fmt.Sprintf("any changes that %d visiting workspaces had not copied home; these workspaces return to their homes automatically", visitors))
	}
	if leaving := len(routing.LeavingFrom(view, name)); leaving > 0 {
		out.Losses = append(out.Losses, fmt.Sprintf("the latest changes of %d workspaces that were still moving from it; these continue from their other copies, if any", leaving))
	}
	if l := s.Links.Get(name); l != nil {
		_ = l.Conn.Close()
	}
	return connect.NewResponse(out), nil
}

func countVisitors(view state.Reader, runner string) (visitors int) {
	for _, ws := range view.WorkspacesOfRunner(runner) {
		if ws.GetVisitHome() != "" {
			visitors++
		}
	}
	return visitors
}

func removalRefused(err error) error {
	e := rpcerr.From(err)
	if e.Reason == problem.RunnerInUse {
		e.Remedy = removalRemedy
	}
	return e
}

// checkHoldings returns what a removal loses, and refuses that without force.
func (s *Service) checkHoldings(ctx context.Context, name string, force bool) (*raftlogv1.Holdings, error) {
	const most = 10
	if leaving := routing.LeavingFrom(s.Store.Read(), name); len(leaving) > 0 && !force {
		return nil, problem.New(connect.CodeFailedPrecondition, problem.RunnerInUse, "start both runners and wait for the move, or use --force to lose its latest changes",
			"workspace %s of %s is still moving from runner %q to runner %q", leaving[0].GetId(), leaving[0].GetAgent(), name, leaving[0].GetRunner())
	}
	held := s.Holdings.Ask(ctx, name)
	lines := s.Holdings.Describe(held)
	switch {
	case force, held != nil && len(lines) == 0:
		return held, nil
	case held == nil:
		return nil, problem.New(connect.CodeFailedPrecondition, problem.RunnerInUse, "start or upgrade it and "+removalRemedy,
			"runner %q may have the only copy of instances or named images or volumes; it is down or too old, and this leader has no list of them", name)
	case len(lines) > most:
		lines = append(lines[:most], "...")
	}
	if view := s.Store.Read(); len(view.WorkspacesOfRunner(name))+len(view.ArtifactsAt(name)) > 0 { // the state's own check comes later
		lines = append(lines, "it also has workspaces or artifacts")
	}
	remedy := removalRemedy
	if s.Links.Get(name) == nil {
		remedy = "start it and " + remedy + "; skerry workspace reassign recovers replicated workspaces"
	}
	return nil, problem.New(connect.CodeFailedPrecondition, problem.RunnerInUse, remedy, "runner %q has the only copy of %s", name, strings.Join(lines, "; "))
}

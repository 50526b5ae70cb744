package reclaim

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const archivedReason = "the agent was archived"

// Stopper implements skerry.v1.WorkService, and cancels what archived agents queued.
type Stopper struct {
	Store  statestore.Store
	Links  *links.Set
	Logger *slog.Logger
	// CancelHeld cancels what agents have waiting for pilots.
	CancelHeld func(ctx context.Context, agents []string, allows func(runner string) bool, reason string) (cancelled uint32, unreachable []string)
	// StopOnVisited cancels either the executions of a visiting workspace, or its agent's other work on that runner.
	StopOnVisited func(ctx context.Context, l *links.Link, visitor *raftlogv1.Workspace, ofVisitor, queuedOnly bool, reason string) (uint32, error)
}

// CancelWork implements WorkServiceHandler.
func (s *Stopper) CancelWork(ctx context.Context, req *connect.Request[skerryv1.CancelWorkRequest]) (*connect.Response[skerryv1.CancelWorkResponse], error) {
	id := auth.Caller(ctx)
	agents, err := selectAgents(s.Store.Read(), id, req.Msg)
	if err != nil {
		return nil, err
	}
	return connect.NewResponse(s.stop(ctx, agents, id.Allows, req.Msg.GetQueuedOnly(), "cancelled by "+id.Subject)), nil
}

func selectAgents(view state.Reader, id auth.Identity, req *skerryv1.CancelWorkRequest) (agents []string, err error) {
	name, project, admin := req.GetAgent(), req.GetProject(), id.Role == skerryv1.RoleAdmin
	switch {
	case (name == "") == (project == ""):
		return nil, problem.Invalid("agent", "name either an agent or a project", "exactly one of agent and project is required")
	case name != "" && (view.Agent(name) == nil || !id.Oversees(view, name)):
		return nil, problem.Missing("agent", "no agent %.64q", name)
	case name != "":
		return family(view, name, req.GetDescendants()), nil
	case !admin:
		return nil, problem.New(connect.CodePermissionDenied, problem.PermissionDenied, "use an admin token, or name an agent", "only an admin can cancel the work of a project")
	}
	for _, a := range view.Agents() {
		if a.GetProject() == project {
			agents = append(agents, a.GetName())
		}
	}
	if len(agents) == 0 {
		return nil, problem.Missing("project", "no project %.64q", project)
	}
	return agents, nil
}

func family(view state.Reader, name string, descendants bool) []string {
	names := []string{name}
	if descendants {
		for _, a := range view.Descendants(name) {
			names = append(names, a.GetName())
		}
	}
	return names
}

// stop cancels the agents' work in the workspaces whose homes are allowed, and in their instances on allowed runners.
func (s *Stopper) stop(ctx context.Context, agents []string, allows func(runner string) bool, queuedOnly bool, reason string) *skerryv1.CancelWorkResponse {
	out := &skerryv1.CancelWorkResponse{}
	out.Cancelled, out.UnreachableRunners = s.CancelHeld(ctx, agents, allows, reason) // first, or they could start
	byRunner := s.workByRunner(agents, allows)
	runners := slices.Sorted(maps.Keys(byRunner))
	counts, errs := make([]uint32, len(runners)), make([]error, len(runners))
	task.Each(runners, links.MaxConcurrent, func(i int, runner string) {
		errs[i] = rpcerr.Unreachable(runner)
		if l := s.Links.Get(runner); l != nil {
			counts[i], errs[i] = s.stopWork(ctx, l, byRunner[runner], queuedOnly, reason)
		}
	})
	for i, runner := range runners {
		if out.Cancelled += counts[i]; errs[i] != nil {
			out.UnreachableRunners = append(out.UnreachableRunners, runner)
		}
	}
	slices.Sort(out.UnreachableRunners)
	out.UnreachableRunners = slices.Compact(out.UnreachableRunners)
	return out
}

func stopOn(ctx context.Context, l *links.Link, req *skerryv1.StopAgentsRequest) (uint32, error) {
	ctx, cancel := context.WithTimeout(ctx, links.AskTimeout)
	defer cancel()
	res, err := l.Reclaim.StopAgents(ctx, connect.NewRequest(req))
	if err != nil {
		return 0, err
	}
	return res.Msg.GetCancelled(), nil
}

// Archived cancels an agent's queued work on the runners that are up. Introduce
// reaches the others.
func (s *Stopper) Archived(ctx context.Context, agent string) {
	s.stop(context.WithoutCancel(ctx), []string{agent}, func(string) bool { return true }, true, archivedReason)
}

// Introduce cancels what archived agents and deleted workspaces have queued on a
// runner. A restarted runner holds its queue until this has been called.
func (s *Stopper) Introduce(ctx context.Context, l *links.Link) error {
	if l.Queued.Load() == 0 {
		return nil
	}
	view, req := s.Store.Read(), &skerryv1.StopAgentsRequest{QueuedOnly: true, Reason: archivedReason}
	for _, ws := range view.WorkspacesOfRunner(l.Name) {
		if view.Agent(ws.GetAgent()).GetArchived() != nil {
			req.Agents = append(req.Agents, ws.GetAgent())
		}
	}
	for _, d := range view.Deletions() {
		for _, e := range d.GetErasures() {
			if e.GetRunner() == l.Name && view.WorkspaceOf(e.GetAgent(), l.Name) == nil {
				req.Agents = append(req.Agents, e.GetAgent())
			}
		}
	}
	if len(req.GetAgents()) == 0 {
		return nil
	}
	if _, err := stopOn(ctx, l, req); connect.CodeOf(err) != connect.CodeUnimplemented { // an older runner
		return err
	}
	return nil
}

// StopArchived is a leader's task. It catches work that was accepted during an
// archive, and runners that the archive's own call did not reach.
func (s *Stopper) StopArchived(ctx context.Context) {
	task.Every(ctx, 2*time.Second, func() {
		busy := slices.DeleteFunc(slices.Clone(s.Links.All()), func(l *links.Link) bool { return l.Queued.Load() == 0 })
		task.Each(busy, links.MaxConcurrent, func(_ int, l *links.Link) {
			if err := s.Introduce(ctx, l); err != nil && ctx.Err() == nil {
				s.Logger.WarnContext(ctx, "queued work of archived agents not cancelled", "runner", l.Name, "error", err)
			}
		})
	})
}

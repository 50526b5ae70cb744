package routing

import (
	"cmp"
	"context"
	"slices"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// strayHolder is the holder of an id whose runner was removed or is not connected.
// A command that ran on a visit is still on the visited runner, and a step has a copy at the home.
type strayHolder struct {
	executions ExecutionRouter
	kind       ids.Kind
	id         ids.ID
	// home is the runner that the id carries, or "" if that was removed.
	home string
}

func (h strayHolder) runner(ctx context.Context) string {
	view := h.executions.Router.Store.Read()
	if !view.PoolRunner(h.home) {
		if found := h.search(ctx, view); found != "" {
			return found
		}
	}
	if h.home != "" {
		return inScope(ctx, h.home)
	}
	// Pilots hand over the steps of environment changes, and the commands of instances.
	return inScope(ctx, h.executions.storageWith(ctx, view, h.id.String()))
}

func (strayHolder) route(ctx context.Context, call executionCall) (Target, error) {
	return call.find(ctx, call.id)
}

func (strayHolder) describe(*skerryv1.Execution) bool { return false }

// connectedHolder is the holder of an id whose runner is connected. That runner has the execution, unless it has
// lost its data since it sent the execution on a visit, or has erased the copy of a visitor that ran a step there.
type connectedHolder struct{ strayHolder }

func (h connectedHolder) runner(ctx context.Context) string {
	view, home := h.executions.Router.Store.Read(), inScope(ctx, h.home)
	if view.PoolRunner(h.home) || !h.mayHaveVisited(ctx, view) {
		return home
	}
	if home != "" && h.homeServes(ctx, view) {
		return home
	}
	return cmp.Or(h.search(ctx, view), home)
}

// homeServes reports whether the runner that the id carries still keeps records for the caller, including this one.
func (h connectedHolder) homeServes(ctx context.Context, view state.Reader) bool {
	caller := auth.Caller(ctx)
	if !slices.Contains(runnersUsedBy(view, caller), h.home) && !h.executions.Router.Links.Census(h.home).HasGuest(caller.Subject) {
		return false
	}
	return h.kind == ids.Output || !h.homeLacks(ctx) // a saved output has no execution
}

// mayHaveVisited saves a call to the home for agents that have used no other runner.
func (h connectedHolder) mayHaveVisited(ctx context.Context, view state.Reader) bool {
	return slices.ContainsFunc(runnersUsedBy(view, auth.Caller(ctx)), func(name string) bool { return name != h.home })
}

func (h connectedHolder) homeLacks(ctx context.Context) bool {
	l := h.executions.Router.Links.Open(h.home)
	return l != nil && l.LacksExecution(ctx, h.id.As(ids.Execution).String())
}

// search returns a permanent runner that has the execution, if the caller may know of that, or "".
func (h strayHolder) search(ctx context.Context, view state.Reader) string {
	caller, links := auth.Caller(ctx), h.executions.Router.Links
	var asked []*raftlogv1.Workspace
	for _, name := range runnersUsedBy(view, caller) {
		if !view.PoolRunner(name) && links.Open(name) != nil {
			asked = append(asked, &raftlogv1.Workspace{Runner: name})
		}
	}
	find := &skerryv1.FindExecutionRequest{ExecutionId: h.id.As(ids.Execution).String()}
	found, _, _ := FanOut(ctx, asked, true, func(ctx context.Context, at *raftlogv1.Workspace) (string, error) {
		l := links.Open(at.GetRunner())
		if l == nil {
			return "", nil
		}
		res, _ := l.Control.FindExecution(ctx, connect.NewRequest(find)) // a runner that fails has nothing to show
		owner := msgOf(res).GetAgent()
		if owner == "" || !caller.Oversees(view, owner) {
			return "", nil
		}
		if !caller.Allows(record{l.Name, find.GetExecutionId(), owner, res.Msg.GetWorkspace()}.scope(view)) {
			return "", nil
		}
		return l.Name, nil
	})
	return cmp.Or(found...)
}

// runnersUsedBy lists, with repetitions, the runners that have a workspace or a branch of
// the caller or of its descendants. An admin can cancel any agent's execution, and gets all runners.
func runnersUsedBy(view state.Reader, caller auth.Identity) (names []string) {
	if caller.Role == skerryv1.RoleAdmin {
		for _, r := range view.Runners() {
			names = append(names, r.GetName())
		}
		return names
	}
	for _, agent := range slices.Concat([]*raftlogv1.Agent{view.Agent(caller.Subject)}, view.Descendants(caller.Subject)) {
		for _, ws := range view.WorkspacesOfAgent(agent.GetName()) {
			names = append(names, ws.GetRunner())
		}
		for _, b := range view.BranchesOfAgent(agent.GetName()) {
			names = append(names, b.GetRunner())
		}
	}
	return names
}

// missingExecution is the error for an id that no runner has. A token with a scope learns nothing of other runners.
func missingExecution(view state.Reader, caller auth.Identity, text string) *problem.Error {
	e := noExecution()
	if id, err := ids.Parse(ids.Execution, text); err == nil && len(caller.Runners) == 0 && view.RunnerRemoved(id.Runner()) {
		e.Message += ": its record was on a runner that has left the cluster"
		e.Remedy = "check your files for its results, and run the command again if necessary"
	}
	return e
}

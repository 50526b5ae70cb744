package routing

import (
	"context"
	"slices"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/internal/api/visit"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

// otherSources returns an error if the target is a visited runner that may give a change other packages than the home would.
func (c environmentRouter) otherSources(to Target) error {
	home := to.Workspace.GetVisitHome()
	if home == "" {
		return nil
	}
	obstacle, remedy := "its package sources cannot be compared with those of "+home+", which is not connected", "start that runner"
	if l := c.Router.Links.Get(home); l != nil {
		obstacle, remedy = visit.ChangeObstacle(home, l.Inventory().Scheduling.GetSettings(), to.Link.Inventory().Scheduling.GetSettings())
	}
	if obstacle == "" {
		return nil
	}
	return problem.New(connect.CodeUnavailable, problem.WorkspaceBusy, "repeat the call when the workspace's commands have ended, or ask an admin to "+remedy,
		"the workspace is visiting runner %q, where its environments cannot change: %s", to.Link.Name, obstacle).Retry()
}

// routeChange returns the result of route, which finds the runner for the change of an environment. It first ends a visit
// to a runner with other package sources. ctx must not have entered the gate.
func (c environmentRouter) routeChange(ctx context.Context, key string, route func(context.Context) (Target, error)) (Target, error) {
	if ws := c.mustReturn(ctx, route); ws != nil {
		_ = c.Router.Visits.Recall(ctx, ws, false) // otherSources says more
	}
	to, err := route(ctx)
	if err != nil {
		return Target{}, err
	}
	refusal := c.otherSources(to)
	if refusal == nil {
		return to, nil
	}
	if key == "" {
		return Target{}, refusal
	}
	// The repetition of an earlier change still gets its result.
	to.onlyKnown = elsewhere
	to.unknownKey = refusal
	return to, nil
}

// mustReturn returns the workspace whose visit prevents a change, or nil. It leaves the gate again.
func (c environmentRouter) mustReturn(ctx context.Context, route func(context.Context) (Target, error)) *raftlogv1.Workspace {
	isVisiting := func(ws *raftlogv1.Workspace) bool { return ws.GetVisitHome() != "" }
	if WhyOnlyKnown(ctx) != "" || !slices.ContainsFunc(c.Router.Store.Read().WorkspacesOfAgent(auth.Caller(ctx).Subject), isVisiting) {
		return nil
	}
	ctx, leave := context.WithCancel(ctx)
	defer leave()
	to, err := route(ctx)
	if err != nil || c.otherSources(to) == nil {
		return nil
	}
	return to.Workspace
}

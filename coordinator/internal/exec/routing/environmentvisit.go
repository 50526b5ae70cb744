package routing

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/internal/base/starter"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// changeTerms returns the home's limits for the steps of an environment's change. They are nil if the
// workspace is at home, or if its home has not reported any.
func (c *Router) changeTerms(ws *raftlogv1.Workspace) *skerryv1.HomeTerms {
	home := c.Links.Get(ws.GetVisitHome())
	if home == nil {
		return nil
	}
	return &skerryv1.HomeTerms{Runner: home.Name, Settings: home.Inventory().Scheduling.GetSettings().GetCommand()}
}

// listOnVisit returns the environments of a visiting workspace, and those that have stayed at its home.
// The latter are missing while the home is unreachable.
func (c environmentRouter) listOnVisit(ctx context.Context, ws *raftlogv1.Workspace) ([]*skerryv1.Environment, error) {
	isBesideWorkspace := func(e *skerryv1.Environment) bool { return !e.GetShared() && e.GetAgent() == ws.GetAgent() }
	visited, err := c.listOn(ctx, ws.GetRunner())
	if err != nil {
		return nil, err
	}
	var all []*skerryv1.Environment
	for _, e := range visited.Msg.GetEnvironments() {
		if isBesideWorkspace(e) {
			nameHome(ws, e)
			all = append(all, e)
		}
	}
	home, _ := c.listOn(ctx, ws.GetVisitHome())
	all = append(all, slices.DeleteFunc(msgOf(home).GetEnvironments(), isBesideWorkspace)...)
	slices.SortFunc(all, func(a, b *skerryv1.Environment) int {
		return cmp.Or(cmp.Compare(strings.ToLower(a.GetName()), strings.ToLower(b.GetName())), cmp.Compare(a.GetId(), b.GetId()))
	})
	return all, nil
}

// nameHome gives an environment of a visiting workspace the runner's name that selects this workspace. e may be nil.
func nameHome(ws *raftlogv1.Workspace, e *skerryv1.Environment) {
	if ws.GetVisitHome() != "" && e.GetAgent() == ws.GetAgent() && !e.GetShared() {
		e.Runner = ws.GetVisitHome()
	}
}

// nameHomeIn is nameHome for a response that may have an environment.
func nameHomeIn(ws *raftlogv1.Workspace, response any) {
	if r, ok := response.(interface{ GetEnvironment() *skerryv1.Environment }); ok {
		nameHome(ws, r.GetEnvironment())
	}
}

// recallForBase ends a visit if a request creates or copies a shared environment of the home, which cannot follow
// the workspace. ctx must not have entered the gate.
func (c environmentRouter) recallForBase(ctx context.Context, req *skerryv1.CreateEnvironmentRequest) error {
	selector := &skerryv1.WorkspaceSelector{Runner: req.GetRunner()}
	home := c.Router.selected(ctx, selector).GetVisitHome()
	if home == "" || asksForStarter(req) {
		return nil
	}
	if !req.GetShared() && !c.staysAtHome(ctx, req.GetBase(), home) {
		return nil
	}
	return c.Router.Recall(ctx, selector)
}

// staysAtHome reports whether the home has the environment with an id or name now, or would build it. It leaves the gate again.
func (c environmentRouter) staysAtHome(ctx context.Context, text, home string) bool {
	ctx, leave := context.WithCancel(ctx)
	defer leave()
	id, err := c.environmentID(ctx, "", text)
	if err != nil {
		return starter.Is(text) && problem.Of(err).GetReason() == problem.NotFound
	}
	to, err := c.routeByID(ctx, ids.Environment, "", id)
	return err == nil && to.Link.Name == home
}

// recallFrom ends the visit of the caller's workspace to a runner, on which a call needs another workspace.
// ctx must not have entered the gate.
func (c *Router) recallFrom(ctx context.Context, runner string) error {
	visitor := c.Store.Read().WorkspaceOf(auth.Caller(ctx).Subject, runner)
	if visitor.GetVisitHome() == "" {
		return nil
	}
	if err := c.Visits.Recall(ctx, visitor, false); err != nil {
		return moveField(err, "runner")
	}
	return nil
}

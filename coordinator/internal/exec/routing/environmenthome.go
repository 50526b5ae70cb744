package routing

import (
	"context"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/internal/api/visit"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// outdatedWait limits how long a home that does not respond delays the result of a change.
const outdatedWait = 5 * time.Second

// usableAtHome returns the id of an environment if the home of the caller's visiting workspace has its current revision,
// or else "". named is the runner that the call names. It leaves the gate again, so that the visit can end.
func (c environmentRouter) usableAtHome(ctx context.Context, field, text, named, home string) (string, error) {
	ctx, leave := context.WithCancel(ctx)
	defer leave()
	id, err := c.usedEnvironmentID(ctx, field, text, Request{runner: named, field: "runner"})
	if err != nil || id == "" {
		return "", err
	}
	now, err := c.routeForUse(ctx, field, id)
	if err != nil || now.Link.Name == home {
		return id, err
	}
	if now.Workspace.GetVisitHome() != home {
		return "", nil
	}
	// The home keeps the environments that have left with the workspace, as they were then.
	left, err := c.Router.reachRunner(ctx, home)
	if err != nil {
		return "", err
	}
	if head := headOn(ctx, left, id); head == "" || head != headOn(ctx, now, id) {
		return "", nil
	}
	return id, nil
}

// AwaitEnvironment ends a visit during which an instance's environment has changed, so that the instance's runner
// has the current revision. id may be empty. ctx must not have entered the workspace's gate.
func (c InstanceRouter) AwaitEnvironment(ctx context.Context, runner, id string) error {
	selector := &skerryv1.WorkspaceSelector{Runner: runner}
	ws := c.Router.selected(ctx, selector)
	if id == "" {
		return nil
	}
	if owner := c.Router.Store.Read().WorkspaceWith(id); owner != nil && owner.GetAgent() != auth.Caller(ctx).Subject {
		_, _, err := c.Router.environments().findEnvironment(ctx, "latestEnvironment", id) // it refuses an outdated copy
		return err
	}
	if ws == nil {
		return nil
	}
	if ws.GetVisitHome() != "" {
		usable, err := c.Router.environments().usableAtHome(ctx, "latestEnvironment", id, runner, runner)
		if err != nil || usable != "" {
			return err
		}
		if err := c.Router.Recall(ctx, selector); err != nil {
			return err
		}
	}
	// A workspace that returns counts as at home before its environments have arrived.
	inGate, leave := context.WithCancel(ctx)
	defer leave()
	_, err := c.Router.enter(inGate, ws)
	return err
}

// addOutdatedAtHome names the home's instances with another revision in the result of a change during a visit.
// They are missing while the home is unreachable.
func (c environmentRouter) addOutdatedAtHome(ctx context.Context, ws *raftlogv1.Workspace, response any) {
	env := changedIn(response)
	if ws.GetVisitHome() == "" || env.GetHead() == "" || env.GetShared() {
		return
	}
	home, err := c.Router.reachRunner(ctx, ws.GetVisitHome())
	if err != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, outdatedWait)
	defer cancel()
	list := func(ctx context.Context, req *connect.Request[skerryv1.ListRevisionsRequest]) (*connect.Response[skerryv1.ListRevisionsResponse], error) {
		req.Header().Set(visit.HeadHeader, env.GetHead())
		return home.Link.Environments.ListRevisions(ctx, req)
	}
	res, _ := Forward(ctx, home, &skerryv1.ListRevisionsRequest{EnvironmentId: env.GetId()}, list, Reads)
	env.OutdatedInstances = msgOf(res).GetEnvironment().GetOutdatedInstances()
}

// changedIn returns the environment of a response that reports a change, or nil.
func changedIn(response any) *skerryv1.Environment {
	switch response.(type) {
	case *skerryv1.InstallPackagesResponse, *skerryv1.UninstallPackagesResponse, *skerryv1.RebuildEnvironmentResponse,
		*skerryv1.RollbackEnvironmentResponse, *skerryv1.GetRevisionResponse:
		return response.(interface{ GetEnvironment() *skerryv1.Environment }).GetEnvironment()
	}
	return nil
}

// headOn returns an environment's current revision on a runner, or "" if that is unknown.
func headOn(ctx context.Context, at Target, id string) string {
	res, _ := Forward(ctx, at, &skerryv1.ListRevisionsRequest{EnvironmentId: id}, at.Link.Environments.ListRevisions, Reads)
	return msgOf(res).GetEnvironment().GetHead()
}

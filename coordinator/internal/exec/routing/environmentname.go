package routing

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/api/action"
	"skerry.internal/internal/base/starter"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// environmentID converts the id or name of an existing environment to an id. A name
// is looked up on the caller's usual runner, and then among its own environments
// on its other runners.
func (c environmentRouter) environmentID(ctx context.Context, field, text string) (string, error) {
	if !isEnvironmentName(text) {
		return ownEnvironment(ctx, text), nil
	}
	env, err := c.environmentNamed(ctx, field, text, "")
	return env.GetId(), err
}

// usedEnvironmentID is environmentID for a call that runs where w says. It starts
// to build a starter base that is missing there, or at the home of a visiting workspace.
func (c environmentRouter) usedEnvironmentID(ctx context.Context, field, text string, w Request) (string, error) {
	if !isEnvironmentName(text) {
		return ownEnvironment(ctx, text), nil
	}
	to, err := c.Router.routeRunner(ctx, w)
	if err != nil {
		return "", err
	}
	env, err := c.environmentNamed(ctx, field, text, w.runner)
	unbuilt := env.GetShared() && env.GetHead() == "" || problem.Of(err).GetReason() == problem.NotFound
	if !unbuilt || !starter.Is(text) {
		return env.GetId(), err
	}
	if to, err = c.starterBuilder(to); err != nil {
		return "", err
	}
	res, err := begun(ctx, c.Router, to, "", &skerryv1.CreateEnvironmentRequest{Name: text, WaitMs: proto.Uint32(0)}, to.Link.Environments.CreateEnvironment)
	if problem.Of(err).GetField() == "language" { // a runner without starter bases
		return "", problem.Missing(field, "no such environment: upgrade runner %s to use starter bases", to.Link.Name)
	}
	if err != nil {
		return "", moveField(err, field)
	}
	return res.Msg.GetEnvironment().GetId(), nil
}

func isEnvironmentName(text string) bool {
	_, notEnvironment := ids.Parse(ids.Environment, text)
	_, notRevision := ids.Parse(ids.Revision, text)
	return text != "" && notEnvironment != nil && notRevision != nil
}

// environmentNamed searches one runner, or all of the caller's if runner is empty.
func (c environmentRouter) environmentNamed(ctx context.Context, field, name, runner string) (*skerryv1.Environment, error) {
	id, view := auth.Caller(ctx), c.Router.Store.Read()
	first := cmp.Or(runner, usualRunner(view, id))
	if first != "" {
		if own, base, err := c.environmentsNamed(ctx, first, name); err != nil || own != nil || base != nil {
			return cmp.Or(own, base), err
		}
	}
	var found *skerryv1.Environment
	for _, ws := range view.WorkspacesOfAgent(id.Subject) {
		if runner != "" || state.HomeOf(ws) == first || !id.Allows(state.HomeOf(ws)) || starter.Is(name) {
			continue
		}
		if c.checkKept(state.HomeOf(ws)) != nil {
			continue
		}
		own, _, err := c.environmentsNamed(ctx, state.HomeOf(ws), name)
		if err != nil {
			return nil, err
		}
		if own != nil && found != nil {
			return nil, problem.Invalid(field, "use its id", "%q is %s on runner %s and %s on runner %s", name, found.GetId(), found.GetRunner(), own.GetId(), own.GetRunner())
		}
		found = cmp.Or(found, own)
	}
	if found == nil {
		missing := problem.Missing(field, "no such environment")
		return nil, missing.Suggest("check the name with %s", action.ListEnvironments)
	}
	return found, nil
}

// environmentsNamed returns the caller's environment and the base with this name on
// a runner. Of several bases, the newest that is ready counts.
func (c environmentRouter) environmentsNamed(ctx context.Context, runner, name string) (own, base *skerryv1.Environment, err error) {
	res, err := c.listEnvironments(ctx, runner)
	if err != nil {
		return nil, nil, err
	}
	own, base = pickNamed(ctx, res.Msg.GetEnvironments(), name)
	return own, base, nil
}

func pickNamed(ctx context.Context, all []*skerryv1.Environment, name string) (own, base *skerryv1.Environment) {
	for _, e := range all {
		switch {
		case !strings.EqualFold(e.GetName(), name):
		case e.GetAgent() == auth.Caller(ctx).Subject:
			own = e
		case e.GetShared() && (e.GetHead() != "" || base.GetHead() == ""):
			base = e
		}
	}
	return own, base
}

func (c environmentRouter) listEnvironments(ctx context.Context, runner string) (*connect.Response[skerryv1.ListEnvironmentsResponse], error) {
	view, agent := c.Router.Store.Read(), auth.Caller(ctx).Subject
	if ws := view.WorkspaceNamed(agent, runner); ws != nil {
		ws, err := c.Router.Admit(ctx, ws)
		if err = cmp.Or(err, Usable(ws)); err != nil {
			return nil, err
		}
		if ws.GetVisitHome() != "" {
			all, err := c.listOnVisit(ctx, ws)
			return connect.NewResponse(&skerryv1.ListEnvironmentsResponse{Environments: all}), err
		}
		runner = ws.GetRunner()
	} else if view.WorkspaceOf(agent, runner) != nil { // the agent's environments there are those of a visitor
		res, err := c.listOn(ctx, runner)
		if err == nil {
			res.Msg.Environments = slices.DeleteFunc(res.Msg.Environments, func(e *skerryv1.Environment) bool { return !e.GetShared() })
		}
		return res, err
	}
	return c.listOn(ctx, runner)
}

func (c environmentRouter) listOn(ctx context.Context, runner string) (*connect.Response[skerryv1.ListEnvironmentsResponse], error) {
	to, err := c.Router.reachRunner(ctx, runner)
	if err != nil {
		return nil, err
	}
	off := false
	list := func(ctx context.Context, req *connect.Request[skerryv1.ListEnvironmentsRequest]) (*connect.Response[skerryv1.ListEnvironmentsResponse], error) {
		res, err := to.Link.Environments.ListEnvironments(ctx, req)
		off = lacksMethod(err)
		return res, err
	}
	res, err := Forward(ctx, to, &skerryv1.ListEnvironmentsRequest{Runner: runner}, list, Reads)
	if off {
		return nil, environmentsOff(runner)
	}
	return res, err
}

package routing

import (
	"context"
	"slices"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/fleet/fit"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/api/instancerecord"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// InstanceRouter finds the runners of instances. An agent needs no workspace there.
type InstanceRouter struct{ Router *Router }

// Route finds an instance's runner, and waits if a move is about to change it. The runner checks the owner.
// Ids that are malformed, foreign or outside the token's scope all get the same error.
func (c InstanceRouter) Route(ctx context.Context, field, text string) (Target, error) {
	id, err := ids.Parse(ids.Instance, text)
	if err == nil {
		if err := c.Router.Gate.enter(ctx, text); err != nil {
			return Target{}, err
		}
	}
	view, caller := c.Router.Store.Read(), auth.Caller(ctx)
	runner := view.InstanceRunner(text)
	if err != nil || runner == nil || !caller.Allows(runner.GetName()) {
		e := problem.Missing(field, "no such instance")
		if err == nil && runner == nil && len(caller.Runners) == 0 && id.Runner() > 0 && id.Runner() < view.Cluster().GetNextRunnerNumber() {
			e.Message += ": its runner has left the cluster, and an instance ends with its runner or pilot unless it is handed over"
			e.Remedy = "start a new instance"
		}
		return Target{}, e
	}
	if err := NotPurged(view, caller.Subject); err != nil {
		return Target{}, err
	}
	return c.Reach(caller.Subject, runner.GetName(), field)
}

// Reach returns a target for an agent's instances and images on a runner. It refuses an
// older runner with an error that names field.
func (c InstanceRouter) Reach(agent, runner, field string) (Target, error) {
	to, err := c.Router.Reach(&raftlogv1.Workspace{Agent: agent, Runner: runner})
	switch {
	case err != nil:
		return Target{}, err
	case to.Link.Ended():
		return Target{}, rpcerr.Unreachable(runner)
	case !to.Link.KnowsInstances():
		return Target{}, TooOld(to.Link, field, "instances")
	}
	return to, nil
}

// routeAny is Route, but lets an admin act for the owner.
func (c InstanceRouter) routeAny(ctx context.Context, field, text string) (Target, error) {
	to, err := c.Route(ctx, field, text)
	if err != nil || auth.Caller(ctx).Role != skerryv1.RoleAdmin {
		return to, err
	}
	res, err := to.Link.Control.FindExecution(ctx, connect.NewRequest(&skerryv1.FindExecutionRequest{ExecutionId: text}))
	if connect.CodeOf(err) == connect.CodeNotFound {
		return to, nil // the call itself reports it
	}
	if err != nil {
		return Target{}, to.Failure(ctx, err, Reads)
	}
	return c.Reach(res.Msg.GetAgent(), to.Link.Name, field)
}

// NotPurged refuses an agent in the undo period of its purge, because later work would be lost too.
func NotPurged(view state.Reader, agent string) error {
	id := view.Agent(agent).GetDeletion()
	if id == "" {
		return nil
	}
	return problem.New(connect.CodeFailedPrecondition, problem.DeletionPending, "ask an admin to run: skerry deletion undo "+id,
		"agent %s will be removed by deletion %s at %s", agent, id, view.Deletion(id).GetDue().AsTime().Format(time.RFC3339))
}

// run sends a command straight to its instance's runner. A drain does not refuse it.
func (c InstanceRouter) run(ctx context.Context, l launch) (*started, error) {
	to, err := c.Route(ctx, "options.instance", l.options().GetInstance())
	if err != nil {
		return nil, err
	}
	if name := l.options().GetRunner(); name != "" && name != to.Link.Name && name != c.Router.Store.Read().Pilot(to.Link.Name).GetPool() {
		return nil, problem.Invalid("options.runner", "omit it", "the instance is on another runner")
	}
	selector, err := Conditions(l.options().GetRunnerSelector(), "options.runnerSelector")
	if err != nil {
		return nil, err
	}
	for _, condition := range selector {
		if !condition.Holds(c.Router.Store.Read().Runner(to.Link.Name).GetLabels()) {
			return nil, problem.Invalid("options.runnerSelector", "omit it, or use an instance on a runner that matches", "the instance's runner %q does not match %s", to.Link.Name, condition)
		}
	}
	return l.send(ctx, to, StartOf(l.body))
}

// recordsOn is recordsAt, but also finds the commands of an agent's instances.
func recordsOn(c *Router, agent, runner string) *raftlogv1.Workspace {
	ws, census := recordsAt(c.Store.Read(), agent, runner), c.Links.Census(runner)
	// Without a census the runner is down, and the caller gets that error.
	if ws == nil && (census == nil || c.Store.Read().Runner(runner).GetStorageOnly()) || (ws == nil || Usable(ws) != nil) && census.HasGuest(agent) {
		return &raftlogv1.Workspace{Agent: agent, Runner: runner}
	}
	return ws
}

// withHosts adds the runners of an agent's instances to those that have its executions.
func withHosts(c *Router, agent string, asked []*raftlogv1.Workspace) []*raftlogv1.Workspace {
	view := c.Store.Read()
	for _, runner := range c.Links.Hosts(agent) {
		if view.Runner(runner) != nil && (view.Pilot(runner) == nil || c.Links.Get(runner) != nil) {
			asked = append(asked, &raftlogv1.Workspace{Agent: agent, Runner: runner})
		}
	}
	return asked
}

// MountTarget finds the runner of the workspace or the environment that an instance mounts,
// as for a command. It replaces an environment's name in the request with its id.
func (c *Launcher) MountTarget(ctx context.Context, req *skerryv1.StartInstanceRequest, need fit.Request) (_ Target, err error) {
	const field = "spec.environmentId"
	spec, environments := req.GetSpec(), c.Router.environments()
	w := Request{runner: req.GetRunner(), field: "runner", selector: need.Selector, npu: need.NPU, needs: need.Needs, prefix: "spec.", executes: true}
	if err := c.Prepare(ctx, w.runner); err != nil {
		return Target{}, err
	}
	selector := &skerryv1.WorkspaceSelector{Runner: w.runner}
	if home := c.Router.selected(ctx, selector).GetVisitHome(); home != "" && !spec.GetWorkspace() {
		id, err := environments.usableAtHome(ctx, field, spec.GetEnvironmentId(), w.runner, home)
		if err != nil {
			return Target{}, err
		}
		if id != "" {
			spec.EnvironmentId = id
			return InstanceRouter{c.Router}.Reach(auth.Caller(ctx).Subject, home, "runner")
		}
	}
	if err := c.Router.Recall(ctx, selector); err != nil {
		return Target{}, err
	}
	if spec.GetEnvironmentId() != "" {
		if spec.EnvironmentId, err = environments.usedEnvironmentID(ctx, field, spec.GetEnvironmentId(), w); err != nil {
			return Target{}, err
		}
		if namesPool(c.Router.Store.Read(), w.runner) {
			w.runner = "" // the environment is on the workspace's pilot
		}
		if w.runner, err = environments.environmentRunner(ctx, spec.GetEnvironmentId(), w.runner); err != nil {
			return Target{}, moveField(err, field)
		}
	}
	if spec.GetWorkspace() {
		to, err := c.Router.routeRunner(ctx, w)
		if to.Workspace.GetVisitHome() != "" && WhyOnlyKnown(ctx) == "" { // the instance could not resume after the visit
			return Target{}, problem.New(connect.CodeUnavailable, problem.WorkspaceBusy, "repeat the call", "the workspace is visiting runner %q", to.Link.Name).Retry()
		}
		return to, err
	}
	return InstanceRouter{c.Router}.Reach(auth.Caller(ctx).Subject, w.runner, "runner")
}

// ownerOnly reports whether only the owner may make a call on an instance. An admin may
// inspect, stop and delete any.
func ownerOnly(method string) bool {
	return !slices.Contains([]string{"GetInstance", "StopInstance", "DeleteInstance"}, method)
}

// hideVariables removes the variables from another agent's instance in a response.
func hideVariables(ctx context.Context, res any) {
	if res, ok := res.(interface{ GetInstance() *skerryv1.Instance }); ok {
		if i := res.GetInstance(); i.GetAgent() != auth.Caller(ctx).Subject && i.GetSpec() != nil {
			instancerecord.Redact(i)
		}
	}
}

package routing

import (
	"cmp"
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/exec/defaults"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Visits queues the commands of workspaces on permanent runners, and moves those workspaces for them.
type Visits interface {
	// Waits reports whether a workspace has commands in the leader's queue that a new one may have to follow.
	Waits(ctx context.Context, ws *raftlogv1.Workspace) bool
	// Admit decides the path of the caller's command. It completes need. join is the execution that the command joins, or "".
	Admit(ctx context.Context, ws *raftlogv1.Workspace, need *skerryv1.Held, join string) (Admission, error)
	// Hold is Pools.Submit. With a refusal, it only finds what the request's key has started.
	Hold(ctx context.Context, ws *raftlogv1.Workspace, req *skerryv1.HoldExecutionRequest, refusal error, until time.Time) (id string, err error)
	// AwaitTurn waits a limited time until no ordered command of a workspace is in the leader's queue.
	AwaitTurn(ctx context.Context, ws *raftlogv1.Workspace) error
	// Recall waits a limited time until a workspace is at home, and keeps it there until ctx ends.
	// With ifIdle, it does not wait for work that runs in it.
	Recall(ctx context.Context, ws *raftlogv1.Workspace, ifIdle bool) error
}

// Admission is the path of a command.
type Admission struct {
	// Held says that it waits in the leader's queue. Otherwise it goes straight to its workspace's runner.
	Held bool
	// Checkable says that this runner could run it, and so can tell whether it is valid.
	Checkable bool
	// CheckWith, if set, replaces that runner's settings in the check.
	CheckWith *skerryv1.CommandSettings
	// MayReturn says that its workspace is away, and that the home could run it or must refuse it.
	MayReturn bool
	// Unused, if set, frees the chips that were promised to a command which no longer needs them.
	Unused func()
}

// admit takes the path of a plain command without asking the scheduler. l.runner is the workspace's home.
func (x runnerExecutor) admit(ctx context.Context, l launch, to Target) (*skerryv1.Held, Admission, error) {
	ws := to.Workspace
	plain := l.npu == 0 && len(l.selector) == 0 && len(l.needs.Volumes) == 0 && x.router.Placer.TestVisits == ""
	if x.router.Store.Read().PoolRunner(ws.GetRunner()) || plain && ws.GetVisitHome() == "" && !x.router.Visits.Waits(ctx, ws) {
		return nil, Admission{}, nil
	}
	need := l.need(ctx)
	if err := x.addPlacement(ctx, l, ws, need); err != nil {
		return nil, Admission{}, err
	}
	path, err := x.router.Visits.Admit(ctx, ws, need, l.options().GetJoin())
	if need.GetSharedEnvironment() != "" && need.GetRunner() == ws.GetVisitHome() { // the visited runner does not know the environment
		path.Checkable = false
		path.MayReturn = true
	}
	return need, path, err
}

// addPlacement adds to need what decides between permanent runners.
func (x runnerExecutor) addPlacement(ctx context.Context, l launch, ws *raftlogv1.Workspace, need *skerryv1.Held) error {
	opts, job := proto.CloneOf(l.options()), proto.CloneOf(l.body.GetJob())
	if opts != nil {
		defaults.Apply(auth.Caller(ctx).Agent, opts)
	} else {
		defaults.Apply(auth.Caller(ctx).Agent, job)
		need.Npus = job.GetDevices() // 0 is the workload's default
	}
	need.NpuKind, need.Network, need.RequireTier = opts.GetNpuKind(), opts.GetNetwork(), opts.GetRequireTier()
	need.WorkloadId, need.Priority, need.ApiLevel = job.GetWorkloadId(), job.GetPriority(), l.needs.APILevel
	l.addObserved(ctx, need, opts, job)
	need.Runner = state.HomeOf(ws)
	hasPersistentHome := opts.GetPersistentHome() || job.GetPersistentHome()
	switch {
	case hasPersistentHome && l.joins != "" && l.joins != need.GetRunner():
		return problem.Invalid("options.persistentHome", "omit it, or omit join to wait for the end of the visit",
			"is on runner %q, but the joined execution is visiting runner %q", need.GetRunner(), l.joins)
	case l.joins != "":
		need.Joins = true
		need.Runner = l.joins
		need.RunnerReason = "it joins an execution there"
		if l.joins != state.HomeOf(ws) {
			return x.checkJoinedEnvironment(ctx, l, ws)
		}
	case l.named:
		need.RunnerReason = "the call names that runner"
	case hasPersistentHome:
		need.RunnerReason = "its persistent home is there"
	default:
		return x.router.environments().bindToBase(ctx, ws, *l.environment(), need)
	}
	return nil
}

// hold has the workspace's home journal a command for the leader's queue. ctx must not have entered
// the gate, because a move waits for such calls. refusal is why the command cannot be accepted, or nil.
func (x runnerExecutor) hold(ctx context.Context, l launch, ws *raftlogv1.Workspace, need *skerryv1.Held, refusal error) (*started, error) {
	until, err := l.waitEnd()
	if err != nil {
		return nil, err
	}
	id, err := x.router.Visits.Hold(ctx, ws, &skerryv1.HoldExecutionRequest{Held: need, Request: l.body}, refusal, until)
	if err != nil {
		return nil, err
	}
	return x.executions.awaitHeld(ctx, l, ws, id, until), nil
}

// RouteWrite is RouteSelector for a call that may change files. Unless that is concurrent, it
// follows the workspace's ordered commands in the leader's queue, as it does those on a runner (I6).
func (c *Router) RouteWrite(ctx context.Context, sel *skerryv1.WorkspaceSelector, req proto.Message) (Target, error) {
	if ws := c.selected(ctx, sel); ws != nil && ordered(ctx, req) {
		if err := c.Visits.AwaitTurn(ctx, ws); err != nil {
			return Target{}, err
		}
	}
	return c.RouteSelector(ctx, sel)
}

// selected returns the workspace that a selector means, if that exists and the caller may use it.
func (c *Router) selected(ctx context.Context, sel *skerryv1.WorkspaceSelector) *raftlogv1.Workspace {
	id, view := auth.Caller(ctx), c.Store.Read()
	ws := view.Workspace(sel.GetId())
	if sel.GetId() == "" {
		ws = view.WorkspaceNamed(id.Subject, cmp.Or(sel.GetRunner(), usualRunner(view, id)))
	}
	if sel.GetBranch() != "" || !id.MayUse(view, ws) {
		return nil
	}
	return ws
}

// ordered reports whether a request waits for a workspace's earlier writers.
func ordered(ctx context.Context, req proto.Message) bool {
	if _, restore := req.(*skerryv1.RestoreWorkspaceRequest); restore {
		return true
	}
	m := req.ProtoReflect()
	field := m.Descriptor().Fields().ByName("concurrent")
	if field == nil || m.Has(field) {
		return field != nil && !m.Get(field).Bool()
	}
	return !defaults.Of(auth.Caller(ctx).Agent).GetConcurrent()
}

// Recall brings the workspace that a selector means home, for work that cannot follow a visit.
// ctx must not have entered the gate.
func (c *Router) Recall(ctx context.Context, sel *skerryv1.WorkspaceSelector) error {
	if ws := c.selected(ctx, sel); ws != nil && WhyOnlyKnown(ctx) == "" {
		return c.Visits.Recall(ctx, ws, false)
	}
	return nil
}

// RouteRecords is RouteSelector for a call that reads the records of the executions that wrote a file.
// Only the home has all of them, so a visit that is idle ends first.
func (c *Router) RouteRecords(ctx context.Context, sel *skerryv1.WorkspaceSelector) (Target, error) {
	if ws := c.selected(ctx, sel); ws != nil {
		_ = c.Visits.Recall(ctx, ws, true) // the caller supplies a busy one with the home's records
	}
	return c.routeExisting(ctx, sel)
}

// AtHome returns the target on a visiting workspace's home, for tool workers, whose state stays there.
func (c *Router) AtHome(to Target) (Target, error) {
	last := c.copyAtHome(to.Workspace)
	if last == nil {
		return to, nil
	}
	return c.Reach(AsWorkspace(last))
}

// routeSave is RouteSelector for an output that is saved beside a workspace. During a visit it goes to
// the home if that is connected, because a visited runner erases all that it has of the agent later.
func (c *Router) routeSave(ctx context.Context, sel *skerryv1.WorkspaceSelector) (Target, error) {
	to, err := c.RouteSelector(ctx, sel)
	home := to.Workspace.GetVisitHome()
	if err != nil || c.Links.Open(home) == nil || !auth.Caller(ctx).Allows(home) {
		return to, err
	}
	return c.Reach(&raftlogv1.Workspace{Agent: to.Workspace.GetAgent(), Runner: home})
}

// homeName returns the name that selects the agent's workspace which is on a runner now, or else that runner's.
func homeName(view state.Reader, agent, runner string) string {
	return cmp.Or(view.WorkspaceOf(agent, runner).GetVisitHome(), runner)
}

// visitedRunner returns the runner that the caller's usual workspace is visiting, or "".
func visitedRunner(view state.Reader, id auth.Identity) string {
	ws := view.WorkspaceNamed(id.Subject, usualRunner(view, id))
	if ws.GetVisitHome() == "" {
		return ""
	}
	return ws.GetRunner()
}

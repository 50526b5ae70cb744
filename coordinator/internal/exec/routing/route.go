package routing

import (
	"context"
	"net/http"
	"strconv"
	"strings"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/coordinator/internal/fleet/fit"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/api/action"
	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/api/instancerecord"
	"skerry.internal/internal/api/toolpolicy"
	"skerry.internal/internal/telemetry/traceparent"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Target is where one call goes: a workspace and the live link of its runner.
type Target struct {
	Link      *links.Link
	Workspace *raftlogv1.Workspace
	family    string // of the workspace's agent
	project   string
	skills    Skills
	images    EnsureImage
	// onlyKnown, when set, is the schedule that lets the runner start nothing new.
	onlyKnown string
	// execution, when set, is the id that a storage runner gave to what the call starts.
	// unknownKey, when set, replaces the runner's error for a key that has started nothing.
	unknownKey error
	execution  string
	// terms, when set, are the settings that the home has resolved for what the call starts.
	terms *skerryv1.HomeTerms
	// heldSkills, when set, replace the current skills for what the call starts.
	heldSkills *skerryv1.HeldSkills
	// skillsAt, when set, is the runner that has unpacked them.
	skillsAt string
	// defaulted names the options of a call with onlyKnown that come from the agent's defaults.
	defaulted []string
	// homeLimits are those of a visiting workspace, if they are known.
	homeLimits *skerryv1.WorkspaceLimits
	// homeRefusesInstances is set for a visiting workspace whose home runs no instances.
	homeRefusesInstances bool
	// ImageHome, when set, is the home of a visiting workspace. It pulls the command's image in place of this runner.
	ImageHome string
	// OnlyChecks is set if the runner validates a command, and will not start it.
	OnlyChecks bool
	// Waited is set for the start of an instance.
	Waited instancerecord.Waits
}

// stopCause returns the cause that a stop by the caller gives to the target's work.
func (t Target) stopCause(ctx context.Context) string {
	if caller := auth.Caller(ctx); caller.Role == skerryv1.RoleAdmin && caller.Subject != t.Workspace.GetAgent() && caller.Subject != t.family {
		return ending.Operator
	}
	return ending.Requested
}

// address sets the headers that the runner trusts. The request is the
// coordinator's own, so nothing that the caller sent under these names is in it.
func (t Target) address(ctx context.Context, h http.Header) {
	h.Set(skerryv1.HeaderNetworks, auth.Caller(ctx).Networks())
	if auth.Caller(ctx).MayStartInstances() && !t.homeRefusesInstances {
		h.Set(toolpolicy.InstancesHeader, "1")
	}
	if caller := auth.Caller(ctx); caller.May(skerryv1.PermissionNPU) {
		h.Set(instancerecord.LeaseTokenHeader, caller.TokenID)
	}
	if t.onlyKnown != "" {
		h.Set(skerryv1.HeaderOnlyKnown, t.onlyKnown)
	}
	if t.execution != "" {
		h.Set(skerryv1.HeaderExecution, t.execution)
	}
	t.addHomeSettings(h)
	if cause := t.stopCause(ctx); cause != ending.Requested {
		h.Set(ending.Header, cause)
	}
	if t.Waited != (instancerecord.Waits{}) {
		t.Waited.Write(h)
	}
	traceparent.Write(ctx, h)
	h.Set(skerryv1.HeaderRole, auth.Caller(ctx).Role)
	h.Set(skerryv1.HeaderAgent, t.Workspace.GetAgent())
	h.Set(skerryv1.HeaderFamily, t.family)
	h.Set(skerryv1.HeaderProject, t.project)
	h.Set(skerryv1.HeaderWorkspace, t.Workspace.GetId())
	h.Set(skerryv1.HeaderEpoch, strconv.FormatUint(t.Workspace.GetEpoch(), 10))
}

// Router finds the workspace that a call addresses, and its runner.
type Router struct {
	Store   statestore.Store
	Links   links.Directory
	Placer  *Placer
	Skills  Skills
	Images  EnsureImage
	Gangs   CheckGang
	Visits  Visits
	Gate    Gate
	Assigns task.KeyLock // by agent: its first workspace
}

// RouteSelector finds, or makes, the workspace that a selector means.
func (c *Router) RouteSelector(ctx context.Context, sel *skerryv1.WorkspaceSelector) (Target, error) {
	if sel.GetBranch() != "" {
		return c.routeBranch(ctx, sel)
	}
	if sel.GetId() == "" {
		return c.routeRunner(ctx, Request{runner: sel.GetRunner(), field: "workspace.runner"})
	}
	ws := c.Store.Read().Workspace(sel.GetId())
	if !auth.Caller(ctx).MayUse(c.Store.Read(), ws) {
		return Target{}, problem.Missing("workspace.id", "no such workspace")
	}
	return c.enterSelected(ctx, sel, ws)
}

func (c *Router) enterSelected(ctx context.Context, sel *skerryv1.WorkspaceSelector, ws *raftlogv1.Workspace) (Target, error) {
	if sel.GetRunner() != "" && sel.GetRunner() != ws.GetRunner() && sel.GetRunner() != ws.GetVisitHome() {
		return Target{}, problem.Invalid("workspace.runner", "name only one of id and runner", "the workspace is on another runner")
	}
	return c.enter(ctx, ws)
}

// Request is which runner a call asks for.
type Request struct {
	runner string
	// field names the request's field that holds the runner.
	field string
	// joins is the runner of the execution that a command joins, or "".
	joins string
	// selector limits the runners on which the work may run.
	selector []fit.Condition
	// npu is how many free devices the runner must have then.
	npu uint32
	// needs come from the options, whose names start with prefix in errors.
	needs  fit.Needs
	prefix string
	// executes keeps the call off storage runners.
	executes bool
}

// routeRunner finds, or makes, the caller's workspace on the named runner;
// unnamed: on the runner that it uses, else on one that placement chooses.
func (c *Router) routeRunner(ctx context.Context, w Request) (Target, error) {
	id, view := auth.Caller(ctx), c.Store.Read()
	if w.runner != "" && !id.Allows(w.runner) {
		return Target{}, id.OutOfScope(w.runner, w.field)
	}
	name := w.runner
	if name == "" {
		name = usualRunner(view, id)
	}
	if name != "" {
		if ws := view.WorkspaceNamed(id.Subject, name); ws != nil {
			return c.enter(ctx, ws)
		}
		// An agent's environments on a runner belong to one workspace, so a visitor must leave first.
		if visitor := view.WorkspaceOf(id.Subject, name); visitor != nil {
			if err := c.Visits.Recall(ctx, visitor, false); err != nil {
				return Target{}, moveField(err, w.field)
			}
		}
		if namesPool(view, name) {
			ws, err := c.pooledWorkspace(ctx, name)
			if err != nil {
				return Target{}, err
			}
			return c.enter(ctx, ws)
		}
		if view.Runner(name) == nil {
			return Target{}, UnknownRunner(view, id, name, w.field)
		}
	} else if err := c.recallForPlacement(ctx, w); err != nil {
		return Target{}, err
	}
	return c.assign(ctx, id, w)
}

// usualRunner is the one that the agent uses: its first. A token that is not for
// that one goes to another where the agent has a workspace.
func usualRunner(view state.Reader, id auth.Identity) string {
	if name := view.Agent(id.Subject).GetDefaultRunner(); name == "" || id.Allows(name) {
		return name
	}
	for _, ws := range view.WorkspacesOfAgent(id.Subject) {
		if id.Allows(state.HomeOf(ws)) {
			return state.HomeOf(ws)
		}
	}
	return ""
}

// assign commits a new workspace. Two first calls of one agent at once must not
// be placed on two runners, so they come one after the other.
func (c *Router) assign(ctx context.Context, id auth.Identity, w Request) (Target, error) {
	unlock, err := c.Assigns.Lock(ctx, id.Subject)
	if err != nil {
		return Target{}, err
	}
	defer unlock()
	view, runner := c.Store.Read(), w.runner
	if runner == "" {
		runner = usualRunner(view, id)
	}
	if runner == "" {
		if runner, err = c.Placer.placeAgent(view, id, w); err != nil && !w.executes && len(view.Pools()) > 0 {
			runner = c.Placer.ChooseStorage(id.Subject, id.Runners)
		}
		if runner == "" {
			return Target{}, err
		}
	}
	if ws := view.WorkspaceNamed(id.Subject, runner); ws != nil {
		return c.enter(ctx, ws)
	}
	ws, err := c.createWorkspace(ctx, id.Subject, runner)
	if err != nil {
		return Target{}, err
	}
	return c.Reach(ws)
}

// createWorkspace commits a new workspace on a runner that is up.
func (c *Router) createWorkspace(ctx context.Context, agent, runner string) (*raftlogv1.Workspace, error) {
	live := c.Links.Open(runner)
	if live == nil {
		return nil, rpcerr.Unreachable(runner)
	}
	awaitErasure(ctx, c.Store, agent, runner)
	live.Assigned.Add(1) // before the commit, so that concurrent arrivals spread too
	ws, err := c.CommitWorkspace(ctx, agent, runner, live.Number)
	if err != nil {
		live.Assigned.Add(-1)
		return nil, cordonRemedy(err)
	}
	return ws, nil
}

func cordonRemedy(err error) error {
	if e := rpcerr.From(err); e.Reason == problem.RunnerCordoned {
		return e.Suggest("name another runner (%s), or omit the runner to have one chosen", action.ExplainPlacement)
	}
	return err
}

// CommitWorkspace records a new workspace.
func (c *Router) CommitWorkspace(ctx context.Context, agent, runner string, number uint32) (*raftlogv1.Workspace, error) {
	id := ids.New(ids.Workspace, number, c.Store.Now()).String()
	answer, err := c.Store.Apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_AssignWorkspace{
		AssignWorkspace: &raftlogv1.AssignWorkspace{Id: id, Agent: agent, Runner: runner}}})
	if err != nil {
		return nil, err
	}
	return answer.GetWorkspace(), nil
}

// Usable returns an error for a workspace that is lost or being restored.
func Usable(ws *raftlogv1.Workspace) error {
	switch {
	case ws.GetLost():
		return lostWorkspace(ws)
	case ws.GetRestore() != nil:
		return moving(ws)
	}
	return nil
}

// Reach gives the live link of a workspace's runner.
func (c *Router) Reach(ws *raftlogv1.Workspace) (Target, error) {
	if err := Usable(ws); err != nil {
		return Target{}, err
	}
	live := c.Links.Get(ws.GetRunner())
	if live == nil {
		return Target{}, rpcerr.Unreachable(ws.GetRunner())
	}
	view := c.Store.Read()
	return Target{Link: live, Workspace: ws, skills: c.Skills, images: c.Images, family: view.Root(ws.GetAgent()), project: view.Agent(ws.GetAgent()).GetProject(),
		homeLimits: HomeLimits(c.Links, ws), homeRefusesInstances: homeRefusesInstances(c.Links, ws)}, nil
}

// CheckRunner rejects a runner that the caller may not use, or that does not exist.
func CheckRunner(view state.Reader, id auth.Identity, name, field string) error {
	switch {
	case !id.Allows(name):
		return id.OutOfScope(name, field)
	case view.Runner(name) == nil:
		return UnknownRunner(view, id, name, field)
	}
	return nil
}

// UnknownRunner rejects a name and lists the runners that the caller may use.
func UnknownRunner(view state.Reader, id auth.Identity, name, field string) *problem.Error {
	const most = 20
	var known []string
	for _, r := range view.Runners() {
		if id.Allows(r.GetName()) {
			known = append(known, r.GetName())
		}
	}
	list := strings.Join(known[:min(len(known), most)], ", ")
	if len(known) > most {
		list += ", ... (" + strconv.Itoa(len(known)) + " in all)"
	}
	e := problem.New(connect.CodeNotFound, problem.NoRunner, "use one of: "+list, "no runner %.64q", name)
	e.Field = field
	if len(known) == 0 {
		e.Remedy = "start a runnerd first"
	}
	return e
}

// reachRunner is a target on a runner where the caller need not have a workspace.
func (c *Router) reachRunner(ctx context.Context, runner string) (Target, error) {
	live := c.Links.Open(runner)
	if live == nil {
		return Target{}, rpcerr.Unreachable(runner)
	}
	ws := workspaceAt(c.Store.Read(), auth.Caller(ctx).Subject, runner)
	if ws == nil {
		ws = &raftlogv1.Workspace{Agent: auth.Caller(ctx).Subject, Runner: runner}
	}
	return Target{Link: live, Workspace: ws}, nil
}

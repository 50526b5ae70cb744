package routing

import (
	"fmt"
	"math"
	"slices"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/access/rules"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/fleet/fit"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/api/action"
	"skerry.internal/internal/api/resources"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Placer matches agents to the runners that are connected.
type Placer struct {
	Store  statestore.Store
	Links  links.Directory
	Policy string
	// TestVisits may name a runner that only takes visits.
	TestVisits TestVisits

	rankings rankings
}

// RunnersFor is what placement has to know for a new workspace of an agent.
func (s *Placer) RunnersFor(view state.Reader, agent string) []fit.Runner {
	onlyVisited := s.TestVisits.Runner()
	return slices.DeleteFunc(s.RunnersToVisit(view, agent), func(r fit.Runner) bool { return r.Name == onlyVisited })
}

// RunnersToVisit is RunnersFor for a visit of an agent's workspace.
func (s *Placer) RunnersToVisit(view state.Reader, agent string) []fit.Runner {
	known, project := view.Runners(), view.Agent(agent).GetProject()
	out := make([]fit.Runner, 0, len(known))
	occupied := make(map[string]bool)
	for _, ws := range view.WorkspacesOfAgent(agent) {
		occupied[ws.GetRunner()] = true
	}
	for _, r := range known {
		p := s.describe(view, r, project)
		p.Occupied = occupied[p.Name]
		out = append(out, p)
	}
	return out
}

// Describe is RunnersFor for some runners, without Occupied. It omits unknown names.
func (s *Placer) Describe(view state.Reader, agent string, names []string) []fit.Runner {
	project := view.Agent(agent).GetProject()
	out := make([]fit.Runner, 0, len(names))
	for _, name := range names {
		if r := view.Runner(name); r != nil {
			out = append(out, s.describe(view, r, project))
		}
	}
	return out
}

// describe is what placement has to know of one runner, for an agent of a project.
func (s *Placer) describe(view state.Reader, r *raftlogv1.Runner, project string) fit.Runner {
	l := s.Links.Get(r.GetName())
	p := fit.Runner{Name: r.GetName(), Labels: r.GetLabels(), Tier: r.GetTier(), Slots: r.GetSlots(), Schedule: links.Schedule(r, l),
		Storage: r.GetStorageOnly(), Pilot: view.Pilot(r.GetName()) != nil}
	if l == nil {
		return p
	}
	p.Up, p.Busy = true, busyOf(l)
	told := l.Inventory()
	p.Environments, p.LaunchProblem, p.Workspaces = told.Environments, told.LaunchProblem, uint32(max(l.Assigned.Load(), 0))
	p.Capacity, p.APILevel, p.HostNetworks = told.Capacity, l.APILevel, told.Gangs.GetNetworks()
	for _, v := range told.Volumes {
		if resources.MayMount(project, v.GetProjects()) {
			p.Volumes = append(p.Volumes, v.GetName())
		}
	}
	if len(told.Devices) > 0 {
		p.Devices = make(map[string]fit.Devices, len(told.Devices))
	}
	for _, d := range told.Devices {
		p.Devices[d.GetKind()] = fit.Devices{Count: d.GetCount(), Free: d.GetFree()}
	}
	return p
}

// ranked places a new agent in a large cluster. After "", all runners must be read.
func (s *Placer) ranked(view state.Reader, agent string, req fit.Request) string {
	if s.Links.Count() < rankFrom || len(view.WorkspacesOfAgent(agent)) > 0 {
		return ""
	}
	project := view.Agent(agent).GetProject()
	r := s.rankings.of(project, req)
	if r == nil {
		return ""
	}
	return r.best(func() []fit.Runner { return s.RunnersFor(view, agent) },
		func(name string) fit.Runner { return s.describe(view, view.Runner(name), project) })
}

// busyOf bounds what a runner tells, so that comparing loads cannot overflow.
func busyOf(l *links.Link) uint32 {
	return uint32(min(uint64(l.Running.Load())+uint64(l.Queued.Load()), math.MaxInt32))
}

// Conditions reads a selector; field names it in errors.
func Conditions(selector []string, field string) ([]fit.Condition, error) {
	if len(selector) > fit.MaxConditions {
		return nil, problem.Limit(field, "16 conditions", "use fewer")
	}
	var out []fit.Condition
	for i, text := range selector {
		condition, err := fit.ParseCondition(text)
		if err != nil {
			return nil, problem.Invalid(fmt.Sprintf("%s[%d]", field, i), err.Error(), "%.64q is not a valid label selector", text)
		}
		out = append(out, condition)
	}
	return out, nil
}

// placeAgent chooses a runner for an agent that has none.
func (s *Placer) placeAgent(view state.Reader, id auth.Identity, w Request) (string, error) {
	req := fit.Request{Scope: id.Runners, Selector: w.selector, NPU: w.npu, Policy: s.Policy, Needs: w.needs}
	if name := s.ranked(view, id.Subject, req); name != "" {
		return name, nil
	}
	runners := s.RunnersFor(view, id.Subject)
	if name := fit.Workspace.Best(runners, req); name != "" {
		return name, nil
	}
	// An unhealthy runner is the last resort: its own error names the limit or the failure.
	checks := fit.Workspace.Without(fit.Unhealthy)
	if name := checks.Best(runners, req); name != "" {
		return name, nil
	}
	relaxed := req
	relaxed.Needs = fit.Needs{}
	if name := checks.Best(runners, relaxed); name != "" {
		return "", w.needs.Check(w.prefix, runners[slices.IndexFunc(runners, func(r fit.Runner) bool { return r.Name == name })])
	}
	rejected := checks.Place(runners, req).Rejected
	lasting := s.isLasting(view, rejected, req)
	refusal := noneEligible(rejected)
	refusal.Retryable = !lasting
	return "", refusal
}

// isLasting reports whether some connected runner executes, and all that execute lack labels or chips whatever their state.
func (s *Placer) isLasting(view state.Reader, rejected []fit.Rejection, req fit.Request) (lasting bool) {
	for _, why := range rejected {
		lacksChips := links.LacksChips(view.Runner(why.Runner), s.Links.Get(why.Runner), req.NPU)
		switch {
		case why.Reason == fit.OutOfScope, why.Reason == fit.Storage, why.Reason == fit.Down && lacksChips:
		case why.Reason == fit.Label, why.Reason == fit.NPU && lacksChips:
			lasting = true
		default:
			return false
		}
	}
	return lasting
}

// NoneEligible reports why placement found no runner.
func NoneEligible(rejected []fit.Rejection) error { return noneEligible(rejected) }

func noneEligible(rejected []fit.Rejection) *problem.Error {
	e := problem.New(connect.CodeUnavailable, problem.NoRunner, "", "no runner is up").
		Suggest("start a runnerd, or wait until one is up (%s); if the token has a runner scope, check that it matches a runner", action.ListRunners).Retry()
	// Of runners outside of the token's scope nothing is told.
	visible := slices.DeleteFunc(rejected, func(r fit.Rejection) bool { return r.Reason == fit.OutOfScope })
	if slices.ContainsFunc(visible, func(r fit.Rejection) bool { return r.Reason != fit.Down }) {
		e.Message = "no runner is eligible: " + reject(visible)
		e = e.Suggest("relax the requirements, or see the details (%s)", action.ExplainPlacement)
	}
	return e
}

// reject tells the first few rejections.
func reject(list []fit.Rejection) string {
	const most = 5
	out := ""
	for i, r := range list {
		if i == most {
			return fmt.Sprintf("%s, and %d more", out, len(list)-most)
		}
		if i > 0 {
			out += "; "
		}
		out += r.Runner + ": " + r.Message
	}
	return out
}

// Choose takes, of the runners that fit, the one that placement prefers; "":
// none. Whether the agent has a workspace there is for fits to say.
func (s *Placer) Choose(ws *raftlogv1.Workspace, fits func(runner string) bool) string {
	runners := s.RunnersFor(s.Store.Read(), ws.GetAgent())
	runners = slices.DeleteFunc(runners, func(r fit.Runner) bool { return !fits(r.Name) })
	return fit.Workspace.Without(fit.Occupied, fit.Storage).Best(runners, fit.Request{Policy: s.Policy})
}

// Offered are the permissions that the caller's token has and some runner serves.
func (s *Placer) Offered(id auth.Identity) (out []string) {
	for _, p := range rules.Permissions {
		if id.May(p) && s.served(id, p) {
			out = append(out, p)
		}
	}
	return out
}

// served reports whether some runner that the caller may use serves the calls
// of a permission. While no runner is there it is not known, and so assumed.
func (s *Placer) served(id auth.Identity, permission string) bool {
	some, view := false, s.Store.Read()
	for _, pool := range view.Pools() {
		if permission != skerryv1.PermissionNPU || state.PoolSpec(pool).GetNpus() > 0 {
			return true // a pilot would
		}
	}
	for _, l := range s.Links.All() {
		if !id.Allows(l.Name) {
			continue
		}
		some = true
		if serves := l.Inventory().Serves; len(serves) == 0 || slices.Contains(serves, permission) {
			return true
		}
	}
	return !some
}

// Serves reports whether the agent's runner has a tool service. Before the agent has
// a connected runner, any that it may use counts.
func (s *Placer) Serves(id auth.Identity, service string) bool {
	runners := []*links.Link{s.Links.Get(usualRunner(s.Store.Read(), id))}
	if runners[0] == nil {
		runners = slices.DeleteFunc(slices.Clone(s.Links.All()), func(l *links.Link) bool { return !id.Allows(l.Name) })
	}
	// What the next pilot has is not known.
	runners = slices.DeleteFunc(runners, func(l *links.Link) bool { return s.Store.Read().Runner(l.Name).GetStorageOnly() })
	deadline := time.Now().Add(inventoryWait)
	return len(runners) == 0 || slices.ContainsFunc(runners, func(l *links.Link) bool {
		for len(l.Inventory().Serves) == 0 && time.Now().Before(deadline) {
			time.Sleep(5 * time.Millisecond)
		}
		serves := l.Inventory().Serves
		return len(serves) == 0 || slices.Contains(serves, service)
	})
}

// inventoryWait is how long an older runner that has just connected may take to report its
// services. After that it is assumed to have all.
const inventoryWait = time.Second

package pools

import (
	"cmp"
	"context"
	"slices"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/fleet/fit"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/internal/fleet/scheduler"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/base/pause"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// visitWait is how long a call waits for a workspace's held commands or for its return. A runner waits as long for a writer.
const visitWait = 10 * time.Second

const scanWait, scanPoll = 5 * time.Second, 20 * time.Millisecond

// Visits serves the calls on workspaces of permanent runners. It implements routing.Visits.
type Visits struct {
	store     statestore.Store
	links     links.Directory
	queue     *queue
	submitter *Submitter
	finder    *finder
	visitor   *visitor
	scheduler *scheduler.Scheduler
}

// Waits implements routing.Visits.
func (v *Visits) Waits(ctx context.Context, ws *raftlogv1.Workspace) bool {
	return v.firstOrdered(ctx, ws) != "" || v.precedence(ws) != nil
}

// precedence returns that of a workspace's first overdue command, or nil.
func (v *Visits) precedence(ws *raftlogv1.Workspace) *precedence {
	v.queue.mu.Lock()
	defer v.queue.mu.Unlock()
	s := v.visitor.stays[ws.GetId()]
	if s == nil || s.precedence == nil || v.queue.entries[s.precedence.request.ID] == nil {
		return nil
	}
	return s.precedence
}

// firstOrdered returns a workspace's oldest held execution that is not concurrent and has not been sent, or "".
func (v *Visits) firstOrdered(ctx context.Context, ws *raftlogv1.Workspace) string {
	if home := state.HomeOf(ws); v.queue.holds(home) {
		_, _ = v.queue.open(ctx, home) // the call itself fails too
	}
	v.queue.mu.Lock()
	defer v.queue.mu.Unlock()
	return v.queue.firstOrdered(v.store.Read(), ws.GetId())
}

// firstOrdered needs mu. A pool's writes do not wait for its commands.
func (q *queue) firstOrdered(view state.Reader, workspace string) (first string) {
	for id, e := range q.entries {
		unsent := e.GetWorkspace() == workspace && e.phase < sent && !e.GetConcurrent()
		if unsent && (first == "" || id < first) && !view.PoolRunner(e.storage) {
			first = id
		}
	}
	return first
}

// Admit implements routing.Visits.
func (v *Visits) Admit(ctx context.Context, ws *raftlogv1.Workspace, need *skerryv1.Held, join string) (routing.Admission, error) {
	home, away := state.HomeOf(ws), ws.GetVisitHome() != ""
	need.Agent = ws.GetAgent()
	holds := v.queue.holds(home)
	if away && !holds { // only the home knows the idempotency keys
		return routing.Admission{}, rpcerr.Unreachable(home)
	}
	if !holds || !scheduler.KnowsVisits(v.store.Read()) {
		return routing.Admission{}, v.checkSelector(ws, need)
	}
	v.addWorkload(home, need)
	v.awaitScan(ctx, home, need)
	v.finder.addSettings(auth.Caller(ctx), ws, need)
	if joinsVisitor(need, home) {
		return v.admitJoin(ctx, ws, need, join)
	}
	if work := v.finder.workOf(auth.Caller(ctx), ws, need); away && onlyHomeAnswers(need, work) {
		// The home's check of the options finds what it lacks besides resources.
		return routing.Admission{Held: true, MayReturn: true}, work.Needs.Check("options.", work.Home.Runner)
	}
	c := v.finder.survey(auth.Caller(ctx), ws, need, nil, nil)
	mayReturn := away && c.home
	if c.none() {
		return routing.Admission{Held: away, Checkable: true, MayReturn: mayReturn}, c.refusal(home)
	}
	runsAtHome := c.home && !away
	held := routing.Admission{Held: true, Checkable: runsAtHome || slices.Contains(c.visits, ws.GetRunner()), MayReturn: mayReturn}
	preferred := slices.Contains(c.visits, v.finder.placer.TestVisits.Runner())
	if away || preferred || !c.home {
		return held, nil
	}
	if !need.GetConcurrent() && v.firstOrdered(ctx, ws) != "" {
		return held, nil
	}
	r := v.scheduler.RequestOf(need, v.store.Now(), home)
	if v.precedence(ws).holdsBack(need, r) {
		return held, nil
	}
	if need.GetNpus() == 0 || !v.scheduler.Orders(home) {
		return routing.Admission{}, nil
	}
	if need.GetNodes() > 1 || !need.GetConcurrent() && v.hasWriter(ctx, ws) {
		return held, nil
	}
	r.Runners = [][]string{{home}}
	id := v.scheduler.Admit(*r)
	if id == "" {
		return held, nil
	}
	return routing.Admission{Unused: func() { v.scheduler.Withdraw(id) }}, nil
}

// awaitScan waits a limited time until a home that has just started knows its chips. They decide whose settings a command gets.
func (v *Visits) awaitScan(ctx context.Context, home string, need *skerryv1.Held) {
	ctx, cancel := context.WithTimeout(ctx, scanWait)
	defer cancel()
	for need.GetNpus() > 0 && v.links.Count() > 1 && ctx.Err() == nil {
		if l := v.links.Get(home); l == nil || !l.Inventory().Scheduling.GetScanning() {
			return
		}
		pause.For(ctx, scanPoll)
	}
}

// checkSelector refuses a command whose selector excludes a runner that cannot hold commands.
func (v *Visits) checkSelector(ws *raftlogv1.Workspace, need *skerryv1.Held) error {
	host := &fit.Host{Runner: fit.Runner{Name: ws.GetRunner(), Labels: v.store.Read().Runner(ws.GetRunner()).GetLabels()}}
	c := choices{lacks: fit.Command.Reject(host, fit.WorkOf(need, nil)), bound: "that runner or a coordinator is too old for visits"}
	return c.refusal(host.Name)
}

// addWorkload completes a job's need from its workload, as the home has it, or else any runner.
func (v *Visits) addWorkload(home string, need *skerryv1.Held) {
	if need.GetWorkloadId() == "" {
		return
	}
	for _, l := range append([]*links.Link{v.links.Get(home)}, v.links.All()...) {
		if l == nil {
			continue
		}
		if w := fit.WorkloadOf(l.Inventory().Scheduling, need.GetWorkloadId()); w != nil {
			need.Npus, need.Nodes, need.TimeoutS = cmp.Or(need.GetNpus(), w.GetDevices()), cmp.Or(need.GetNodes(), w.GetNodes()), w.GetTimeoutS()
			return
		}
	}
}

// hasWriter reports whether an ordered command would wait for its workspace, and so could not use chips yet.
func (v *Visits) hasWriter(ctx context.Context, ws *raftlogv1.Workspace) bool {
	return v.writer(ctx, ws) != ""
}

// writer returns the execution that holds a workspace on its runner, or "" if there is none or that is unknown.
func (v *Visits) writer(ctx context.Context, ws *raftlogv1.Workspace) string {
	l := v.links.Get(ws.GetRunner())
	if l == nil {
		return ""
	}
	use, _ := askUse(ctx, l, ws, nil) // nil after an error
	return use.GetHolder()
}

// Hold implements routing.Visits.
func (v *Visits) Hold(ctx context.Context, ws *raftlogv1.Workspace, req *skerryv1.HoldExecutionRequest, refusal error, until time.Time) (string, error) {
	return v.submitter.hold(ctx, ws, req, refusal, routing.WhyOnlyKnown(ctx), until)
}

// AwaitTurn implements routing.Visits.
func (v *Visits) AwaitTurn(ctx context.Context, ws *raftlogv1.Workspace) error {
	first := v.firstOrdered(ctx, ws)
	if home := ws.GetVisitHome(); home != "" && !v.queue.hasRead(home) { // it may hold earlier commands
		return rpcerr.Unreachable(home)
	}
	if first == "" {
		return nil
	}
	limit, cancel := context.WithTimeout(ctx, visitWait)
	defer cancel()
	sent := v.queue.mu.await(limit, func() bool {
		first = v.queue.firstOrdered(v.store.Read(), ws.GetId())
		return first == ""
	})
	if sent || ctx.Err() != nil {
		return ctx.Err()
	}
	const remedy = "set concurrent to write beside it, or wait for it or cancel it, then try again"
	if running := v.writer(ctx, v.store.Read().Workspace(ws.GetId())); running != "" { // to cancel the queued one would not help
		return problem.New(connect.CodeUnavailable, problem.WorkspaceBusy, remedy, "execution %s holds the workspace; waited %s", running, visitWait).Retry()
	}
	return problem.New(connect.CodeUnavailable, problem.WorkspaceBusy, remedy,
		"execution %s holds the workspace while it is queued; waited %s", first, visitWait).Retry()
}

// Recall implements routing.Visits.
func (v *Visits) Recall(ctx context.Context, ws *raftlogv1.Workspace, ifIdle bool) error {
	if ws.GetVisitHome() == "" { // the gate keeps it there
		return nil
	}
	var s *stay
	v.queue.mu.update(func() {
		s = v.visitor.stayOf(ws)
		s.recalls++
	})
	context.AfterFunc(ctx, func() { v.queue.mu.update(func() { s.recalls-- }) })
	limit, cancel := context.WithTimeout(ctx, visitWait)
	defer cancel()
	home := func() bool { return v.store.Read().Workspace(ws.GetId()).GetVisitHome() == "" }
	v.queue.mu.await(limit, func() bool {
		busy := s.use != nil && v.visitor.anchor(ws, s) != ""
		stuck := busy || v.links.Open(ws.GetVisitHome()) == nil || lacksRoom(s.failure(ws.GetVisitHome()))
		return home() || ifIdle && stuck
	})
	if home() {
		return nil
	}
	return problem.New(connect.CodeUnavailable, problem.WorkspaceBusy, "repeat the call when its commands have ended, or cancel them",
		"the workspace of runner %q is in use on runner %q, which it is visiting", ws.GetVisitHome(), ws.GetRunner()).Retry()
}

package pools

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/input"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/fleet/fit"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/internal/fleet/schedule"
	"skerry.internal/coordinator/internal/fleet/scheduler"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/telemetry/waitreason"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// visitor runs the held commands of permanent runners, and moves their workspaces. Its methods need mu, except its jobs.
type visitor struct {
	store      statestore.Store
	links      links.Directory
	workspaces workspaces
	queue      *queue
	jobs       *jobs
	dispatcher *dispatcher
	finder     *finder
	chips      *scheduler.Source

	stays map[string]*stay // by workspace
	// unread has the runners whose held executions are not in the mirror yet.
	unread map[string]bool
}

// visitLine is the unfinished held work of one workspace.
type visitLine struct {
	ws   *raftlogv1.Workspace
	stay *stay
	// waiting is in order. blocked says that nothing may be sent before the next round.
	waiting []*entry
	blocked bool
	// running says that its runner has an execution whose record is not at home yet.
	running bool
}

// round starts what is due, and reports whether any workspace waits or visits.
func (v *visitor) round(ctx context.Context, view state.Reader) bool {
	v.readNew(ctx)
	v.checkUnlisted(ctx, view)
	lines := v.lines(ctx, view)
	var requests []*schedule.Request
	for _, id := range slices.Sorted(maps.Keys(lines)) {
		requests = append(requests, v.serve(ctx, view, lines[id])...)
	}
	v.chips.Set(requests)
	for id, s := range v.stays {
		if lines[id] == nil && s.recalls == 0 && s.copying == "" && !v.jobs.active(id) {
			s.setUse(nil)
			delete(v.stays, id)
		}
	}
	// The entries of a deleted workspace have no stay, but their failed jobs must be repeated too.
	return len(v.stays)+len(v.unread)+len(v.queue.entries)+len(v.queue.unlisted) > 0
}

func (v *visitor) readNew(ctx context.Context) {
	for name := range v.unread {
		if l := v.links.Get(name); l == nil || v.queue.loaded[name] == l {
			delete(v.unread, name)
			continue
		}
		v.jobs.start(ctx, "load "+name, func() error {
			_, err := v.queue.open(ctx, name)
			return err
		})
	}
}

// lines sorts the entries by workspace, and starts the jobs of those that no longer wait.
func (v *visitor) lines(ctx context.Context, view state.Reader) map[string]*visitLine {
	lines := map[string]*visitLine{}
	lineOf := func(ws *raftlogv1.Workspace) *visitLine {
		if lines[ws.GetId()] == nil {
			lines[ws.GetId()] = &visitLine{ws: ws, stay: v.stayOf(ws)}
		}
		return lines[ws.GetId()]
	}
	for _, ws := range view.Visitors() {
		home := v.links.Get(ws.GetVisitHome())
		lineOf(ws).blocked = home != nil && v.queue.loaded[home.Name] != home
	}
	for _, e := range v.queue.sorted() {
		if view.PoolRunner(e.storage) {
			continue
		}
		l := lineOf(view.Workspace(e.GetWorkspace()))
		e.parked = true
		switch why := revoked(view, e, v.store.Now()); {
		case e.phase == changing:
			l.blocked = true
		case e.phase != waiting:
			here := e.pilot == l.ws.GetRunner()
			l.running, l.blocked = l.running || here, l.blocked || here && e.phase == unverified
			v.follow(ctx, view, e)
		case why != "":
			v.jobs.start(ctx, e.GetId(), func() error { _, err := v.queue.cancel(ctx, e, ending.Requested, why); return err })
		default:
			l.waiting = append(l.waiting, e)
		}
	}
	delete(lines, "") // a deleted workspace
	return lines
}

// serve takes a workspace's next step, and returns its requests for chips.
func (v *visitor) serve(ctx context.Context, view state.Reader, l *visitLine) (requests []*schedule.Request) {
	moving := v.jobs.active(l.ws.GetId())
	if !moving && routing.Usable(l.ws) == nil {
		v.watchUse(ctx, l.ws, l.stay)
	}
	moving = moving || !l.blocked && v.goHome(ctx, view, l)
	obstacle := v.obstacle(l)
	if obstacle.text != "" || moving || l.blocked || l.stay.use == nil {
		for _, e := range l.waiting {
			e.obstacle = cmp.Or(obstacle, e.obstacle)
		}
		return nil
	}
	// Only the first that can run may move the workspace, and only one is sent in a round.
	holder, first, acted := l.stay.use.GetHolder(), true, false
	for at, e := range l.waiting {
		r := v.chips.RequestOf(e.Held, acceptedAt(e), state.HomeOf(l.ws))
		if holder != "" && !e.GetConcurrent() {
			e.obstacle = wait{waitreason.Workspace, "execution " + holder + ", which holds the workspace; to run beside it, cancel the queued command and repeat it with concurrent"}
		} else if v.offer(ctx, view, l, e, r, first) && !acted && v.begin(ctx, l, e, r) {
			acted = true
			continue
		} else {
			first = false
		}
		if holder == "" && !e.GetConcurrent() {
			holder = e.GetId()
		}
		e.position = at + int(count(l.stay.use.GetHolder() != "")) // in its workspace's queue, as on a runner
		if e.GetNpus() > 0 {
			e.position = v.chips.Decision(e.GetId()).Position
			requests = append(requests, r)
		}
	}
	return requests
}

// obstacle says why a workspace can take no command now, or returns the zero value.
func (v *visitor) obstacle(l *visitLine) wait {
	ws := l.ws
	switch {
	case ws.GetLost():
		return wait{waitreason.Workspace, "its workspace, which is lost"}
	case ws.GetRestore() != nil:
		return wait{waitreason.Workspace, strings.TrimSuffix("its workspace to arrive on "+ws.GetRunner()+": "+ws.GetHead().GetDetail(), ": ")}
	}
	needed := []string{ws.GetRunner(), state.HomeOf(ws)}
	for _, e := range l.waiting {
		needed = append(needed, e.storage)
	}
	for _, name := range needed {
		if v.links.Open(name) == nil {
			return wait{waitreason.RunnerDown, "runner " + name + ", which is not connected"}
		}
	}
	return wait{}
}

// choicesOf returns those of an entry that are at most so old.
func (v *visitor) choicesOf(ws *raftlogv1.Workspace, e *entry, life time.Duration) *choices {
	if c := e.choices; c == nil || c.epoch != ws.GetEpoch() || time.Since(c.at) >= life {
		view := v.store.Read()
		e.choices = v.finder.survey(auth.IdentityOf(view, view.Token(e.GetTokenId()), e.GetDelegated()), ws, e.Held, e.misfits, v.stays[ws.GetId()])
	}
	return e.choices
}

// offer gives a request its runners, and says what its entry waits for. It reports whether there are any.
func (v *visitor) offer(ctx context.Context, view state.Reader, l *visitLine, e *entry, r *schedule.Request, mayMove bool) bool {
	ws, s, home := l.ws, l.stay, state.HomeOf(l.ws)
	c := v.choicesOf(ws, e, max(choicesLife, time.Duration(len(v.queue.entries)*v.links.Count())*surveyShare))
	if c.none() {
		if refusal := cmp.Or(e.misfit, c.refusal(home)); refusal != nil {
			v.jobs.start(ctx, e.GetId(), func() error { return v.queue.refuse(ctx, e, waiting, refusal) })
			return false
		}
		r.Chips = 0 // the home says what it lacks
	}
	eligible := slices.Clone(c.visits)
	homeStarts := c.home && !closedByDrain(view.Runner(home), v.store.Now())
	if homeStarts || c.none() {
		eligible = slices.Insert(eligible, 0, home)
	}
	anchor := v.anchor(ws, s)
	switch {
	case anchor != "":
	case l.running || !mayMove:
		anchor = "an earlier command needs its workspace"
	case s.recalls > 0 || routing.Migrating(view.Runner(home)):
		anchor = "its workspace is needed on " + home
	}
	if preferred := v.finder.placer.TestVisits.Runner(); anchor == "" && slices.Contains(eligible, preferred) {
		eligible = []string{preferred}
	}
	here, warm, cold := s.tiers(view, ws, eligible)
	if anchor != "" {
		warm, cold = nil, nil
	}
	if all := slices.Concat(here, warm, cold); len(all) > 0 {
		r.Runners = [][]string{here, warm, cold}
		e.obstacle = wait{waitreason.Devices, scheduler.Describe(v.chips.Decision(e.GetId()), e.GetNpus(), e.GetNodes(), all)}
		if e.GetNodes() > 1 {
			r.Others, e.obstacle.reason = c.peers, waitreason.Gang
		}
	} else if anchor != "" && len(eligible) > 0 {
		e.obstacle = wait{waitreason.Workspace, "its workspace to be free to leave " + ws.GetRunner() + ": " + anchor}
		if at := slices.IndexFunc(c.unlike, func(r fit.Rejection) bool { return r.Runner == ws.GetRunner() }); at >= 0 {
			e.obstacle.text += "; it cannot run there: " + c.unlike[at].Message
		}
		return false
	} else {
		e.obstacle = s.noRunner(eligible)
	}
	if why := cmp.Or(c.bound, anchor); why != "" && (c.bound != "" || len(eligible) > len(here)) {
		e.obstacle.text += "; it cannot visit another runner: " + why
	} else if len(c.unlike) > 0 {
		e.obstacle.text += fmt.Sprintf("; it cannot visit %s: %s", c.unlike[0].Runner, c.unlike[0].Message)
	} else if r.Runners != nil {
		e.obstacle.text += s.failedVisit(c.visits)
	}
	if r.Chips > 0 && len(warm) == 0 && len(cold) > 0 && v.chips.Decision(e.GetId()).Position > 0 {
		v.copyAhead(ctx, ws, s, v.leastBusy(cold))
	}
	return r.Runners != nil
}

// tiers sorts eligible runners into the workspace's own, those that have most of its files, and the others.
// While a slow copy is in flight, it leaves out those that would need one.
func (s *stay) tiers(view state.Reader, ws *raftlogv1.Workspace, eligible []string) (here, warm, cold []string) {
	kept := map[string]bool{}
	for _, b := range view.BranchesOfWorkspace(ws.GetId()) {
		kept[b.GetRunner()] = kept[b.GetRunner()] || b.GetCopy()
	}
	slow := s.copying != "" && !s.mayAwait(s.copying)
	for _, name := range eligible {
		switch {
		case name == ws.GetRunner():
			here = append(here, name)
		case !s.mayAwait(name):
		case s.hasCopy(name) || kept[name]:
			warm = append(warm, name)
		case !slow:
			cold = append(cold, name)
		}
	}
	return here, warm, cold
}

// noRunner says why none of a command's eligible runners can have it now.
func (s *stay) noRunner(eligible []string) wait {
	if s.copying != "" {
		return wait{waitreason.Workspace, "the copy of its workspace to " + s.copying}
	}
	for _, name := range eligible {
		if err := s.failure(name); err != nil {
			return wait{waitreason.Workspace, "its workspace to move to " + name + ": " + describeError(err)}
		}
	}
	if len(eligible) > 0 {
		return wait{waitreason.Workspace, "its workspace to move to " + eligible[0]}
	}
	return wait{waitreason.RunnerDown, "a runner that fits to be in service"}
}

func (v *visitor) leastBusy(runners []string) string {
	load := func(name string) uint32 {
		if l := v.links.Get(name); l != nil {
			return l.Running.Load() + l.Queued.Load()
		}
		return math.MaxUint32
	}
	return slices.MinFunc(runners, func(a, b string) int { return cmp.Compare(load(a), load(b)) })
}

// begin uses a request's grant. It reports whether a job has taken the entry over.
func (v *visitor) begin(ctx context.Context, l *visitLine, e *entry, r *schedule.Request) bool {
	ws, s := l.ws, l.stay
	to := v.leastBusy(r.Runners[slices.IndexFunc(r.Runners, func(tier []string) bool { return len(tier) > 0 })])
	if r.Chips > 0 {
		granted := v.chips.Decision(e.GetId()).Runners
		if granted == nil || !slices.Contains(slices.Concat(r.Runners...), granted[0]) {
			return false
		}
		to = granted[0]
	}
	if to != state.HomeOf(ws) && !slices.Contains(v.choicesOf(ws, e, 0).visits, to) {
		return false
	}
	if to != ws.GetRunner() {
		e.obstacle = wait{waitreason.Workspace, "its workspace to arrive on " + to}
		if !s.ready(to) {
			v.copyAhead(ctx, ws, s, to)
			return false
		}
	}
	// The grant is kept during the pause after a failed job. A withdrawn one would be made again, and wake this round without end.
	if !v.jobs.mayStart(ws.GetId()) || r.Chips > 0 && v.chips.Take(e.GetId()).Runners == nil {
		return false
	}
	v.jobs.start(ctx, ws.GetId(), func() error { return v.run(ctx, ws, s, e, to, r.Chips > 0) })
	return true
}

// run moves a workspace if necessary, and sends a command there unless its chips have gone to others meanwhile.
func (v *visitor) run(ctx context.Context, ws *raftlogv1.Workspace, s *stay, e *entry, to string, promised bool) (err error) {
	if to != state.HomeOf(ws) {
		to, err = v.admitAtHome(ctx, ws, s, e, to)
		ws = v.store.Read().Workspace(ws.GetId())
	}
	if lacksRoom(err) {
		v.chips.Withdraw(e.GetId())
		return v.queue.refuse(ctx, e, waiting, err)
	}
	if err == nil && to != ws.GetRunner() {
		err = v.move(ctx, ws, s, to)
		ws = v.store.Read().Workspace(ws.GetId())
	}
	if err == nil && ws.GetRunner() == to && (!promised || v.chips.Promised(e.GetId())) {
		err = v.dispatcher.send(ctx, e, ws)
	}
	v.queue.mu.Lock()
	defer v.queue.mu.Unlock()
	s.setUse(nil)
	if err != nil || e.phase == waiting || e.refusal != nil {
		v.chips.Withdraw(e.GetId())
	}
	if e.misfits[to] {
		return nil // the next runner need not wait for this one's retry
	}
	return err
}

// follow starts the job that an execution needs once another runner may have it.
func (v *visitor) follow(ctx context.Context, view state.Reader, e *entry) {
	from, l := e.phase, v.links.Get(e.pilot)
	switch {
	case view.Runner(e.pilot) == nil:
		why := "runner " + e.pilot + " was removed before it reported the outcome"
		v.jobs.start(ctx, e.GetId(), func() error { return v.lose(ctx, e, from, why) })
	case l == nil:
	case from == unverified:
		v.jobs.start(ctx, e.GetId(), func() error { return v.queue.verify(ctx, e, l) })
	default:
		v.jobs.start(ctx, e.GetId(), func() error { return v.bringBack(ctx, e, l) })
	}
}

func (v *visitor) lose(ctx context.Context, e *entry, from phase, why string) error {
	_, err := v.queue.end(ctx, e, from, skerryv1.StateUnknown, &skerryv1.Verdict{Kind: skerryv1.VerdictLost, Detail: why})
	return err
}

// bringBack waits a limited time for an execution's end, and then copies its record and log to the runner that holds it.
func (v *visitor) bringBack(ctx context.Context, e *entry, l *links.Link) error {
	at := routing.Target{Link: l, Workspace: &raftlogv1.Workspace{Agent: e.GetAgent(), Runner: l.Name}}
	req := &skerryv1.GetExecutionRequest{ExecutionId: e.GetId(), WaitMs: new(uint32(input.MaxWaitMS))}
	res, err := routing.Forward(ctx, at, req, l.Executions.GetExecution, routing.Reads)
	if connect.IsWireError(err) && connect.CodeOf(err) == connect.CodeNotFound {
		return v.lose(ctx, e, sent, "runner "+l.Name+" has no record of it")
	}
	if err != nil || !skerryv1.Terminal(res.Msg.GetExecution().GetState()) {
		return err
	}
	v.chips.Withdraw(e.GetId())
	home, err := v.queue.open(ctx, e.storage)
	if v.queue.find(e.GetId()) == nil {
		// The home no longer holds it, and would not report its end. The visited runner does that only while the home has no record.
		return nil
	}
	if err == nil {
		err = copyExecution(ctx, l, home, e.GetAgent(), e.GetId())
	}
	if err == nil {
		v.queue.mu.update(func() { v.queue.close(e) })
	}
	return err
}

// mayHold reports whether a permanent runner may have the leader run a request. The request comes from
// that runner, so it can act only for an agent whose workspace is or was at home there.
func mayHold(view state.Reader, e *entry, ws *raftlogv1.Workspace) bool {
	formerHome := func(b *raftlogv1.Branch) bool { return b.GetRunner() == e.storage && !b.GetCopy() }
	home := state.HomeOf(ws) == e.storage || slices.ContainsFunc(view.BranchesOfWorkspace(ws.GetId()), formerHome)
	token := view.Token(e.GetTokenId())
	return home && ws.GetAgent() == e.GetAgent() && (token == nil || token.GetSubject() == e.GetAgent())
}

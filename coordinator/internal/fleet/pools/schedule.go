package pools

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/fleet/fit"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/internal/fleet/schedule"
	"skerry.internal/coordinator/internal/fleet/scheduler"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/telemetry/waitreason"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// maxMisfits ends the wait of a request that its pool promises to serve but does not.
const maxMisfits = 3

// line is the unfinished work of one workspace.
type line struct {
	ws *raftlogv1.Workspace
	// waiting is in order. blocked: nothing may be sent before the next plan.
	waiting []*entry
	blocked bool
	// busy: its pilot has work of it. holder is the part that later ordered ones follow.
	busy   bool
	holder string
}

// poolRound is one plan's view of the pools. All its methods need mu.
type poolRound struct {
	store      statestore.Store
	links      links.Directory
	queue      *queue
	fleet      *fleet
	jobs       *jobs
	dispatcher *dispatcher
	mover      *mover
	lifecycle  *lifecycle
	shares     *scheduler.Scheduler

	view     state.Reader
	machines map[string]*machine
	lines    map[string]*line
	order    []*line
	gangs    []sentGang
}

// schedule plans, and starts the jobs that follow.
func (s *poolRound) schedule(ctx context.Context) {
	pilots, offers := s.survey()
	for _, e := range s.queue.sorted() {
		if s.view.PoolRunner(e.storage) {
			s.add(ctx, e)
		}
	}
	s.addWishes()
	s.sortLines()
	var claims []claim
	var next []*entry
	for _, l := range s.order {
		if e := s.next(l); e != nil {
			next, claims = append(next, e), append(claims, claim{need: s.needOf(e), on: l.ws.GetRunner(), busy: l.busy})
		}
	}
	forInstances, demands := s.instanceClaims()
	s.chargeRanks(pilots)
	s.chargeUnread(pilots)
	outcomes, needs := plan(append(claims, forInstances...), pilots, offers)
	for i, e := range next {
		s.act(ctx, e, claims[i], outcomes[i])
	}
	waiting := map[string]int{}
	clear(s.queue.instancePools)
	for i, d := range demands {
		pool := outcomes[len(next)+i].pool
		s.queue.instancePools[d.key] = pool
		waiting[pool] += d.waiting
	}
	s.growForInstances(pilots, offers, waiting, needs)
	s.publish(needs)
	s.retire(ctx, pilots, offers, needs)
}

// survey describes the pilots that accept work, with what moves have reserved, and the pools.
func (s *poolRound) survey() (pilots []*machine, offers []offer) {
	for _, pool := range s.view.Pools() {
		spec, seen := state.PoolSpec(pool), s.fleet.observed(pool.GetName())
		o := offer{machine: machineOf(spec), vacancies: int(spec.GetMaxPilots()), troubled: seen.obstacle(s.view) != nil || time.Since(seen.seen) > provisionerLease}
		for _, m := range s.fleet.usable(s.view, pool.GetName()) {
			pilots, s.machines[m.Name] = append(pilots, m), m
			o.vacancies--
		}
		if spec.GetMaxPilots() > 0 {
			offers = append(offers, o)
		}
	}
	for _, j := range s.jobs.byID {
		if j.ended.IsZero() {
			s.charge(j.pilot, j.held)
		}
	}
	return pilots, offers
}

// chargeUnread takes a pilot for full if it has more commands than the leader knows, while a storage runner's
// executions are unread. The leader cannot know what those commands use.
func (s *poolRound) chargeUnread(pilots []*machine) {
	isUnread := func(r *raftlogv1.Runner) bool { return s.queue.loaded[r.GetName()] == nil }
	if !slices.ContainsFunc(s.view.StorageRunners(), isUnread) {
		return
	}
	for _, m := range pilots {
		if m.commands > m.used.slots {
			m.used = m.size
		}
	}
}

func (s *poolRound) line(id string) *line {
	if s.lines[id] == nil {
		s.lines[id] = &line{ws: s.view.Workspace(id)}
	}
	return s.lines[id]
}

func (s *poolRound) enqueue(e *entry) {
	l := s.line(e.GetWorkspace())
	if l.waiting = append(l.waiting, e); len(l.waiting) == 1 {
		s.order = append(s.order, l)
	}
}

// add counts an entry, or starts what it needs before it can be counted.
func (s *poolRound) add(ctx context.Context, e *entry) {
	l := s.line(e.GetWorkspace())
	switch from := e.phase; {
	case from == changing:
		s.charge(e.pilot, e.Held) // an unverified one may be running; the job that sends a waiting one has its reservation
		l.blocked = true
	case from == waiting:
		if why := revoked(s.view, e, s.store.Now()); why != "" {
			s.jobs.start(ctx, e.GetId(), func() error { _, err := s.queue.cancel(ctx, e, ending.Requested, why); return err })
		} else {
			s.enqueue(e)
		}
	case s.view.Pilot(e.pilot) == nil || s.view.Pilot(e.pilot).GetGone():
		verdict := lostVerdict(s.view, e.pilot)
		s.jobs.start(ctx, e.GetId(), func() error { _, err := s.queue.end(ctx, e, from, skerryv1.StateUnknown, verdict); return err })
	case from == unverified:
		if pilot := s.links.Get(e.pilot); pilot != nil {
			s.jobs.start(ctx, e.GetId(), func() error { return s.queue.verify(ctx, e, pilot) })
		}
		s.charge(e.pilot, e.Held) // it may still run there, so nothing else gets its slot
		l.blocked = true
	case !e.finished:
		s.charge(e.pilot, e.Held)
		if l.busy = true; !e.GetConcurrent() {
			l.holder = e.GetId()
		}
	}
}

func lostVerdict(view state.Reader, pilot string) *skerryv1.Verdict {
	cause := view.Pilot(pilot).GetReason()
	return &skerryv1.Verdict{Kind: skerryv1.VerdictLost, Reason: problem.PilotLost, PilotEnd: cause,
		Detail: strings.TrimSuffix("pilot "+pilot+" vanished before it reported the outcome ("+cause+")", " ()")}
}

// revoked returns why a request may no longer start, or "".
func revoked(view state.Reader, e *entry, now time.Time) string {
	ws, agent := view.Workspace(e.GetWorkspace()), view.Agent(e.GetAgent())
	pooled := e.storage == "" || view.PoolRunner(e.storage)
	switch {
	case agent.GetArchived() != nil:
		return "the agent was archived"
	case ws == nil || cmp.Or(ws.GetDeletion(), agent.GetDeletion()) != "":
		return "the workspace was deleted"
	case pooled && !ws.GetLost() && !view.PoolRunner(ws.GetRunner()):
		return "the workspace was moved to a permanent runner"
	case !pooled && view.PoolRunner(ws.GetRunner()):
		return "the workspace was moved to a pool"
	case !pooled && !mayHold(view, e, ws):
		return "its runner is not the home of its workspace"
	case !auth.Valid(view.Token(e.GetTokenId()), now):
		return "its token was revoked or has expired"
	}
	return ""
}

func (s *poolRound) addWishes() {
	for _, id := range slices.Sorted(maps.Keys(s.queue.wishes)) {
		w, ws := s.queue.wishes[id], s.view.Workspace(id)
		served := s.machines[ws.GetRunner()] != nil && ws.GetRestore() == nil && s.view.RunnerAdmits(ws.GetRunner(), w.GetAgent())
		if time.Since(w.asked) > wishLife || revoked(s.view, &w.entry, s.store.Now()) != "" || served {
			delete(s.queue.wishes, id)
		} else {
			s.enqueue(&w.entry)
		}
	}
}

// sortLines puts the workspaces in the cluster's order of their next requests, and gives each request its position.
func (s *poolRound) sortLines() {
	var requests []*schedule.Request
	entries := map[*schedule.Request]*entry{}
	for _, l := range s.order {
		for _, e := range l.waiting {
			r := s.shares.RequestOf(e.Held, acceptedAt(e), "")
			requests, entries[r] = append(requests, r), e
		}
	}
	s.shares.Order(requests)
	for i, r := range requests {
		entries[r].position = i + 1
	}
	slices.SortStableFunc(s.order, func(a, b *line) int { return cmp.Compare(a.waiting[0].position, b.waiting[0].position) })
}

// acceptedAt is the time in an entry's id. A wish has none, and comes first among its agent's requests.
func acceptedAt(e *entry) time.Time {
	id, err := ids.Parse(ids.Execution, e.GetId())
	if err != nil {
		return time.Time{}
	}
	return id.Time()
}

func (s *poolRound) needOf(e *entry) need {
	return needOf(e.Held, s.view.Token(e.GetTokenId()).GetRunners()).of(s.view.Agent(e.GetAgent()).GetProject())
}

// next returns the request of a line to plan for, or nil. An ordered one stays held
// until its turn, so that it outlives the pilot of those before it.
func (s *poolRound) next(l *line) *entry {
	next, here := l.waiting[0], s.machines[l.ws.GetRunner()]
	if obstacle := s.obstacle(l); obstacle.text != "" {
		if here != nil && l.ws.GetRestore() != nil && !s.moving(l) {
			s.charge(here.Name, next.Held)
		}
		for _, e := range l.waiting {
			e.parked, e.pool, e.obstacle = true, "", obstacle
		}
		return nil
	}
	behind := l.holder != "" && !next.GetConcurrent()
	if behind {
		next.parked, next.pool = true, ""
		next.obstacle = wait{waitreason.Workspace, "execution " + l.holder + ", which holds the workspace; to run beside it, cancel the queued command and repeat it with concurrent"}
	}
	next.ahead = ""
	for _, e := range l.waiting[1:] {
		e.parked, e.pool, e.obstacle, e.ahead = next.parked || !e.GetConcurrent(), next.pool, next.obstacle, next.GetId()
	}
	if here != nil && (behind || next.parked && here.lacks(s.needOf(next)) != "") {
		if i := slices.IndexFunc(l.waiting, func(e *entry) bool { return e.GetConcurrent() && here.lacks(s.needOf(e)) == "" }); i > 0 {
			next, behind = l.waiting[i], false
		}
	}
	if behind || l.blocked || s.moving(l) {
		return nil
	}
	return next
}

// moving reports whether a job is moving the workspace or sending a request to it.
func (s *poolRound) moving(l *line) bool { return s.jobs.active(l.ws.GetId()) }

// obstacle says why a workspace can take no request now, or returns the zero value.
func (s *poolRound) obstacle(l *line) wait {
	switch ws := l.ws; {
	case ws.GetLost():
		return wait{waitreason.Workspace, "its workspace, which is lost"}
	case ws.GetRestore() != nil && ws.GetHead().GetDetail() != "":
		return wait{waitreason.Workspace, "its workspace to arrive on " + ws.GetRunner() + ": " + ws.GetHead().GetDetail()}
	case ws.GetRestore() != nil:
		return wait{waitreason.Workspace, "its workspace to arrive on " + ws.GetRunner()}
	case s.links.Get(ws.GetHome()) == nil:
		return wait{waitreason.RunnerDown, "storage runner " + ws.GetHome() + ", which is not connected"}
	case s.links.Get(ws.GetRunner()) == nil:
		return wait{waitreason.RunnerDown, "pilot " + ws.GetRunner() + ", which has its workspace and is not connected"}
	case s.machines[ws.GetRunner()] == nil && s.moving(l):
		return wait{waitreason.Workspace, "its workspace to move from " + ws.GetRunner()}
	}
	return wait{}
}

// act carries out the plan for a workspace's next request.
func (s *poolRound) act(ctx context.Context, e *entry, c claim, o outcome) {
	ws := s.line(e.GetWorkspace()).ws
	e.parked, e.pool, e.obstacle, e.ahead = o.pilot != c.on, o.pool, wait{}, ""
	if o.pilot == "" {
		if c.busy {
			e.obstacle = wait{waitreason.Workspace, "the workspace's other executions, and then a pilot of pool " + o.pool}
		}
		s.giveUp(ctx, e, c, o)
		return
	}
	do := func() error {
		s.shares.Served(e.GetAgent(), e.GetNpus() > 0)
		return s.dispatcher.send(ctx, e, ws)
	}
	if o.pilot != c.on {
		e.obstacle = wait{waitreason.Workspace, "its workspace to arrive on " + o.pilot}
		do = func() error { return s.mover.moveFor(ctx, e, o.pilot) }
	}
	if last := s.jobs.byID[ws.GetId()]; last != nil && last.err != nil {
		e.parked, e.obstacle = true, wait{waitreason.PoolProblem, "pilot " + o.pilot + ": " + describeError(last.err)}
	}
	if j := s.jobs.start(ctx, ws.GetId(), do); j != nil {
		j.pilot, j.held = o.pilot, e.Held
	}
}

// giveUp fails a request that no pool can serve any more, or that new pilots keep not fitting.
func (s *poolRound) giveUp(ctx context.Context, e *entry, c claim, o outcome) {
	id, err := ids.Parse(ids.Execution, e.GetId())
	if err != nil {
		return // a wish
	}
	refusal := error(nil)
	if o.pool == "" {
		refusal = unservable(s.view, c.need)
	}
	for name, m := range s.machines {
		if why := m.lacks(c.need); why != "" && why != fit.Nodes && m.pool == o.pool && !c.busy && s.view.Pilot(name).GetCreated().AsTime().After(id.Time()) {
			if e.misfits == nil {
				e.misfits = map[string]bool{}
			}
			if e.misfits[m.job()] = true; len(e.misfits) >= maxMisfits {
				refusal = problem.New(connect.CodeUnavailable, problem.NoRunner, "request less, or ask an admin to correct the pool", "%d new pilots of pool %s could not serve it: %s", maxMisfits, o.pool, m.explain(c.need))
			}
		}
	}
	if refusal != nil {
		s.jobs.start(ctx, e.GetId(), func() error { return s.queue.refuse(ctx, e, waiting, refusal) })
	}
}

// publish notes the demand.
func (s *poolRound) publish(needs changes) {
	for _, pool := range s.view.Pools() {
		o := s.fleet.observed(pool.GetName())
		// A new leader does not know its pilots' capacity until they have connected.
		if o.waiting = 0; !slices.ContainsFunc(s.view.PilotsOf(pool.GetName()), s.expected) {
			o.demand, o.gangDemand, o.reserved = needs.demand[pool.GetName()], needs.gangDemand[pool.GetName()], needs.reserved[pool.GetName()]
		}
	}
	for _, e := range s.queue.entries {
		if o := s.fleet.pools[e.pool]; o != nil && e.phase == waiting {
			o.waiting++
		}
	}
}

// retire notes which pilots are idle: those whose whole job is. In a full pool it ends
// idle ones, which can serve nothing that waits, to make room for new ones.
func (s *poolRound) retire(ctx context.Context, pilots []*machine, offers []offer, needs changes) {
	idle := map[string]bool{}
	for _, job := range byJob(pilots) {
		first := job[0]
		idle[first.job()] = load(job) == 0
		i := slices.IndexFunc(offers, func(o offer) bool { return o.pool == first.pool })
		if idle[first.job()] && i >= 0 && offers[i].vacancies <= 0 && needs.demand[first.pool] > 0 {
			offers[i].vacancies, needs.replace = 1, append(needs.replace, first.Name)
		}
	}
	for _, name := range needs.replace {
		s.lifecycle.leave(ctx, &raftlogv1.Pilot{Name: name, Reason: skerryv1.PilotReplaced, Message: "a waiting command needs a new pilot, and the pool is full"})
	}
	for name, p := range s.fleet.pilots {
		m := s.machines[name]
		if p.counted = p.counted || m != nil; m != nil && idle[m.job()] {
			p.idleSince = cmp.Or(p.idleSince, s.store.Now())
		} else {
			p.idleSince = time.Time{}
		}
	}
}

func (s *poolRound) expected(p *raftlogv1.Pilot) bool {
	return p.GetReason() == "" && s.view.Runner(p.GetName()).GetState() == skerryv1.RunnerUp && s.fleet.pilots[p.GetName()].allocation == nil
}

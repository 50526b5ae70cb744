package pools

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/coordinator/internal/auth"
	"skerry.internal/coordinator/internal/input"
	"skerry.internal/coordinator/internal/links"
	"skerry.internal/coordinator/internal/routing"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// summonWait is how long a call that cannot be held waits for a pilot.
	summonWait = 10 * time.Second
	// wishLife is how long such a call creates demand after it was last made.
	wishLife = 10 * time.Minute
	// maxNeed limits what the leader keeps of a request, in bytes.
	maxNeed = 20 << 10
)

// Requests serves agents' calls on the queue of a Manager. It implements routing.Pools.
type Requests struct{ *Manager }

// wish is the demand of a call that cannot be held.
type wish struct {
	entry
	asked time.Time
}

// Check implements routing.Pools.
func (m Requests) Check(ctx context.Context, h *skerryv1.Held) error {
	return unservable(m.Store.Read(), needOf(h, auth.Caller(ctx).Runners))
}

// unservable returns an error if no pool could start a pilot for n.
func unservable(view state.Reader, n need) error {
	var reasons []string
	var longest uint32
	for _, pool := range view.Pools() {
		spec := state.PoolSpec(pool)
		fresh := machineOf(spec)
		switch why := fresh.lacks(n); {
		case spec.GetMaxPilots() == 0 || why == lacksScope:
		case why == "":
			return nil
		case why == lacksTime:
			longest = max(longest, spec.GetMaxTimeoutS())
		default:
			reasons = append(reasons, spec.GetName()+": "+fresh.explain(why))
		}
	}
	if longest > 0 {
		return problem.Limit("options.timeoutS", fmt.Sprintf("%d seconds, the longest allocation of a pool", longest), "use a shorter time limit or split the work")
	}
	return problem.New(connect.CodeUnavailable, problem.NoRunner, "relax the requirements, or ask an admin for a pool that meets them",
		"no pool can serve the request: %s", cmp.Or(input.Clip(strings.Join(reasons, "; "), input.MaxDetail), "the token allows none"))
}

// Submit implements routing.Pools.
func (m Requests) Submit(ctx context.Context, ws *raftlogv1.Workspace, req *skerryv1.HoldExecutionRequest, onlyKnown string, until time.Time) (string, error) {
	id, h := auth.Caller(ctx), req.GetHeld()
	h.Agent, h.Workspace, h.TokenId, h.Delegated = ws.GetAgent(), ws.GetId(), id.TokenID, id.Delegated
	if proto.Size(h) > maxNeed {
		return "", problem.Limit("volumes", "20 KiB with the runner selector", "name fewer")
	}
	l, err := m.open(ctx, ws.GetHome())
	if err != nil {
		return "", err
	}
	refusal, call := m.Check(ctx, h), connect.NewRequest(req)
	if refusal != nil || onlyKnown != "" { // its key may have started an execution before
		call.Header().Set(skerryv1.HeaderOnlyKnown, cmp.Or(onlyKnown, "without a pool"))
	}
	res, err := l.Held.HoldExecution(context.WithoutCancel(ctx), call)
	if err != nil {
		if refusal != nil && problem.Of(err).GetReason() == problem.RunnerDraining {
			return "", refusal
		}
		return "", targetOf(l).Failure(ctx, err, routing.StartOf(req.GetRequest()))
	}
	h.Id = res.Msg.GetExecutionId()
	e := m.find(h.Id)
	if !res.Msg.GetKnown() {
		m.update(func() {
			e = cmp.Or(m.entries[h.Id], &entry{Held: h, storage: l.Name})
			m.entries[h.Id], e.attended = e, true
		})
	}
	if e == nil {
		return h.Id, nil
	}
	return h.Id, m.attend(ctx, e, until)
}

// attend waits until a pilot has e. Past the time, it waits only for a pilot that is
// ready, so that a bad request gets an error as on any runner.
func (m Requests) attend(ctx context.Context, e *entry, until time.Time) (refusal error) {
	limit, cancel := context.WithDeadline(ctx, until.Add(links.AskTimeout))
	defer cancel()
	defer time.AfterFunc(time.Until(until), func() { m.update(func() {}) }).Stop()
	m.await(limit, func() bool { return e.phase > changing || e.phase == waiting && e.parked && !time.Now().Before(until) })
	m.mu.Lock()
	defer m.mu.Unlock()
	e.attended = false
	return e.refusal
}

// Summon implements routing.Pools.
func (m Requests) Summon(ctx context.Context, ws *raftlogv1.Workspace) error {
	id := auth.Caller(ctx)
	w := &wish{entry{Held: &skerryv1.Held{Agent: ws.GetAgent(), Workspace: ws.GetId(), TokenId: id.TokenID}}, time.Now()}
	ready := func() bool {
		view := m.Store.Read()
		now := view.Workspace(ws.GetId())
		if now.GetRestore() != nil || m.accepting(view, now.GetRunner()) == nil {
			return false
		}
		m.pilots[now.GetRunner()].idleSince = time.Time{}
		return true
	}
	m.mu.Lock()
	there := ready()
	m.mu.Unlock()
	if there {
		return nil
	}
	if err := m.Check(ctx, w.Held); err != nil {
		return err
	}
	m.update(func() {
		w = cmp.Or(m.wishes[ws.GetId()], w)
		m.wishes[ws.GetId()], w.asked = w, time.Now()
	})
	limit, cancel := context.WithTimeout(ctx, summonWait)
	defer cancel()
	if m.await(limit, ready) {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return problem.New(connect.CodeUnavailable, problem.WaitingForPilot, "repeat the call later", "the call needs a pilot, and waits for %s", m.waitingFor(&w.entry)).Retry()
}

// Locate implements routing.Pools.
func (m Requests) Locate(ctx context.Context, storage, id string) (runner string) {
	if _, err := m.open(ctx, storage); err != nil && m.find(id) == nil {
		return storage // the call fails as for any runner that is down
	}
	ctx, cancel := context.WithTimeout(ctx, links.CurrentTimeout)
	defer cancel()
	m.await(ctx, func() bool {
		e := m.entries[id]
		if runner = storage; e == nil {
			return true
		}
		if e.phase > changing && m.Store.Read().Runner(e.pilot) != nil {
			runner = e.pilot
		}
		return e.phase != changing && (e.phase != unverified || m.Links.Get(e.pilot) == nil)
	})
	return runner
}

// Await implements routing.Pools.
func (m Requests) Await(ctx context.Context, id string) {
	m.await(ctx, func() bool { return m.entries[id] == nil || m.entries[id].phase > changing })
}

// Cancel implements routing.Pools.
func (m Requests) Cancel(ctx context.Context, agent, id, reason string) error {
	if len(reason) > 1000 {
		return problem.Limit("reason", "1000 bytes", "use a shorter reason")
	}
	if e := m.find(id); e != nil && e.GetAgent() == agent {
		_, err := m.cancelUnsent(ctx, e, reason)
		return err
	}
	return nil
}

// cancelUnsent returns when e is closed or certainly on a pilot.
func (m Requests) cancelUnsent(ctx context.Context, e *entry, reason string) (cancelled bool, err error) {
	for now := waiting; ; {
		settled := m.await(ctx, func() bool {
			now = e.phase
			return now != changing && (now != unverified || m.Links.Get(e.pilot) == nil)
		})
		if !settled || now != waiting {
			return false, ctx.Err()
		}
		if cancelled, err = m.cancel(ctx, e, reason); cancelled || err != nil {
			return cancelled, err
		}
	}
}

// CancelAgents cancels what agents have waiting on the allowed storage runners, and
// returns those that it could not reach.
func (m Requests) CancelAgents(ctx context.Context, agents []string, allows func(runner string) bool, reason string) (cancelled uint32, unreachable []string) {
	for _, agent := range agents {
		home := m.Store.Read().Pooled(agent).GetHome()
		if home == "" || !allows(home) {
			continue
		}
		_, err := m.open(ctx, home)
		m.mu.Lock()
		own := slices.DeleteFunc(m.sorted(), func(e *entry) bool { return e.GetAgent() != agent })
		m.mu.Unlock()
		for _, e := range slices.Backward(own) { // or the next one could start
			if err == nil {
				var done bool
				done, err = m.cancelUnsent(ctx, e, reason)
				cancelled += count(done)
			}
		}
		if err != nil {
			unreachable = append(unreachable, home)
		}
	}
	return cancelled, unreachable
}

// Describe implements routing.Pools.
func (m Requests) Describe(x *skerryv1.Execution) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	e := m.entries[x.GetId()]
	if e != nil && !skerryv1.Terminal(x.GetState()) {
		x.WaitingFor = m.waitingFor(e)
	}
	return e != nil && e.phase > changing
}

// Finished frees the capacity of an execution whose end a caller has seen, so that
// the agent's next command does not overtake others.
func (m Requests) Finished(id string) {
	if e := m.find(id); e != nil {
		m.update(func() { e.finished = true })
	}
}

// Waiting implements routing.Pools.
func (m Requests) Waiting() (all []*skerryv1.Execution) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, e := range m.entries {
		if id, err := ids.Parse(ids.Execution, e.GetId()); err == nil && e.phase <= changing {
			all = append(all, &skerryv1.Execution{Id: e.GetId(), Agent: e.GetAgent(), Runner: e.storage, Workspace: e.GetWorkspace(),
				State: skerryv1.StateQueued, Times: &skerryv1.Times{Accepted: timestamppb.New(id.Time())}, WaitingFor: m.waitingFor(e)})
		}
	}
	return all
}

// waitingFor needs mu.
func (m Requests) waitingFor(e *entry) string {
	switch {
	case e.phase > changing:
		return "pilot " + e.pilot
	case e.obstacle != "":
		return e.obstacle
	case e.pool == "":
		return "a pilot"
	}
	return e.waitsIn(m.progress(m.Store.Read(), e.pool))
}

// waitsIn describes a wait for e's pool, which an earlier execution may have chosen.
func (e *entry) waitsIn(progress string) string {
	pilot := fmt.Sprintf("a pilot of pool %s: %s", e.pool, progress)
	if e.ahead == "" {
		return pilot
	}
	return "the earlier execution " + e.ahead + ", which needs " + pilot
}

// progress says why a pool has no pilot with room yet.
func (m Requests) progress(view state.Reader, pool string) string {
	o, pilots := m.observed(pool), view.PilotsOf(pool)
	switch {
	case time.Since(o.seen) > provisionerLease:
		return "its provisioner is not running"
	case o.problem != nil:
		return o.problem.GetReason() + ": " + o.problem.GetMessage()
	}
	for _, p := range byAge(pilots) {
		if job := o.jobs[p.GetName()]; job.GetId() != "" && p.GetReason() == "" && view.Runner(p.GetName()).GetVersion() == "" {
			return strings.TrimSuffix(fmt.Sprintf("job %s is %s (%s)", job.GetId(), job.GetState(), job.GetReason()), " ()")
		}
	}
	up := slices.DeleteFunc(pilots, func(p *raftlogv1.Pilot) bool { return view.Runner(p.GetName()) == nil })
	if most := state.PoolSpec(view.Pool(pool)).GetMaxPilots(); uint32(len(up)) >= most {
		return fmt.Sprintf("it has its maximum of %d pilots, and none has the capacity", most)
	}
	return "one was requested"
}

package gangs

import (
	"cmp"
	"context"
	"slices"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/internal/fleet/schedule"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// maxMoves ends the search for free chips, so that a gang's reservations can take effect.
	maxMoves = 8
	// A gang that too few runners fit fails immediately if it is newer than fresh, and otherwise after misfitWait.
	// A runner that has just started reports no devices.
	fresh      = 10 * time.Second
	misfitWait = 5 * time.Minute
)

// placing is one gang in one plan.
type placing struct {
	*gang
	now *skerryv1.Gang
	// current: its runner responds. Otherwise it only keeps its runners from others.
	current bool
	refusal error
}

// place plans for the gangs that have not started, and tells them what has changed.
// It waits for their responses, so that the next plan knows the result.
func (d *Director) place(ctx context.Context) {
	var claims []claim
	var all []placing
	var waiting []*schedule.Request
	view := d.Store.Read()
	d.mu.Lock()
	requests, gangs := d.unstarted()
	for _, r := range requests {
		g := gangs[r]
		c, refusal := d.claimOf(view, g)
		if refusal == nil && d.scheduled(view, c) && !d.takeGrant(g, &c, r) {
			waiting = append(waiting, r)
		}
		claims, all = append(claims, c), append(all, placing{g, g.state, g.reachable, refusal})
	}
	d.mu.Unlock()
	d.chips.Set(waiting)
	if d.placing.Store(len(all) > 0); len(all) == 0 {
		return
	}
	decisions := plan(claims, d.freeChips())
	task.Each(all, links.MaxConcurrent, func(i int, p placing) {
		decisions[i].runners = d.chips.GroupBySuperPod(p.head, decisions[i].runners)
		l, req := d.Links.Get(p.head), p.request(view, claims[i], decisions[i])
		if l == nil || req == nil || !p.current {
			return
		}
		call, cancel := context.WithTimeout(ctx, links.CurrentTimeout)
		defer cancel()
		if res, err := l.Gangs.PlaceGang(call, connect.NewRequest(req)); err == nil {
			d.take(ctx, p.gang, res.Msg.GetGang())
		}
	})
}

func (d *Director) freeChips() map[string]uint32 {
	free := map[string]uint32{}
	for _, l := range d.Links.All() {
		for _, devices := range l.Inventory().Devices {
			free[l.Name] += devices.GetFree()
		}
	}
	return free
}

// claimOf also returns why the gang can never start, if so. It needs mu.
func (d *Director) claimOf(view state.Reader, g *gang) (c claim, refusal error) {
	s := g.state
	c = claim{head: g.head, size: int(s.GetNeed().GetNodes()), npus: s.GetNeed().GetNpus(), reserves: s.GetReserves()}
	caller, refusal := d.callerOf(view, g.head, s)
	if refusal != nil {
		return c, refusal
	}
	c.candidates, refusal = d.survey(view, demand{caller: caller, head: g.head, need: s.GetNeed(), network: s.GetNetwork(), granted: true, refused: g.refused})
	d.chips.NearestFirst(g.head, c.candidates)
	for _, m := range s.GetMembers()[1:] {
		runner := m.GetRank().GetRunner()
		leaving := d.Links.Get(runner) != nil && links.Schedule(view.Runner(runner), d.Links.Get(runner)) != ""
		c.ranks = append(c.ranks, slot{runner: runner, broken: skerryv1.Terminal(m.GetRank().GetState()) || g.refused[runner] != "" || leaving,
			movable: m.GetLacksDevices() && s.GetPlacements() < maxMoves})
	}
	for _, m := range s.GetMembers() {
		if m.GetLacksDevices() {
			c.lacking = append(c.lacking, m.GetRank().GetRunner())
		}
	}
	if refusal == nil {
		g.misfit = time.Time{}
		return c, nil
	}
	id, _ := ids.Parse(ids.Execution, g.id) // an invalid one is old
	if g.misfit = cmp.Or(g.misfit, time.Now()); len(g.refused) == 0 && time.Since(id.Time()) > fresh && time.Since(g.misfit) < misfitWait {
		return c, nil
	}
	return c, refusal
}

// callerOf returns the identity that submitted a gang. A runner can name only the token of an agent whose workspace it has.
func (d *Director) callerOf(view state.Reader, head string, s *skerryv1.Gang) (auth.Identity, error) {
	token := view.Token(s.GetNeed().GetTokenId())
	if !auth.Valid(token, d.Store.Now()) || token.GetSubject() != s.GetAgent() || view.WorkspaceOf(s.GetAgent(), head) == nil {
		return auth.Identity{}, problem.New(connect.CodeUnauthenticated, problem.Unauthenticated, "submit it again with a valid token", "its token was revoked or has expired")
	}
	return auth.IdentityOf(view, token, s.GetNeed().GetDelegated()), nil
}

// request returns nil if the decision changes nothing.
func (p placing) request(view state.Reader, c claim, decided decision) *skerryv1.PlaceGangRequest {
	req, old := &skerryv1.PlaceGangRequest{Id: p.id, Placements: p.now.GetPlacements(), WaitingFor: decided.waitingFor}, p.now.GetMembers()[1:]
	if p.refusal != nil {
		e := rpcerr.From(p.refusal)
		req.Refusal = &skerryv1.Verdict{Kind: skerryv1.VerdictStartFailed, Reason: e.Reason, Detail: e.Message + "; " + e.Remedy}
		return req
	}
	// The gang would have started if all had its current files.
	ready := !slices.ContainsFunc(p.now.GetMembers(), func(m *skerryv1.GangMember) bool { return m.GetHost() == nil })
	changed := len(decided.runners) != len(old) || decided.waitingFor != p.now.GetWaitingFor()
	id, _ := ids.Parse(ids.Execution, p.id) // only its time matters
	for i, runner := range decided.runners {
		if i < len(old) && c.ranks[i].runner == runner && !c.ranks[i].broken && (!ready || old[i].GetSnapshot() == p.now.GetSnapshot()) {
			req.Members = append(req.Members, &skerryv1.GangMember{ExecutionId: old[i].GetExecutionId()})
			continue
		}
		// With the gang's time, the rank has the gang's age in its runner's queue.
		req.Members = append(req.Members, &skerryv1.GangMember{ExecutionId: ids.New(ids.Execution, view.Runner(runner).GetNumber(), id.Time()).String(),
			Snapshot: p.now.GetSnapshot(), Rank: &skerryv1.Rank{Runner: runner}})
		changed = true
	}
	if !changed {
		return nil
	}
	return req
}

package pools

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/fleet/fit"
	"skerry.internal/coordinator/internal/fleet/schedule"
	"skerry.internal/coordinator/internal/fleet/scheduler"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/telemetry/waitreason"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

// choicesOf returns those of an entry that are at most so old.
func (v *visitor) choicesOf(ws *raftlogv1.Workspace, e *entry, life time.Duration) *choices {
	if c := e.choices; c == nil || c.epoch != ws.GetEpoch() || time.Since(c.at) >= life {
		view := v.store.Read()
		e.choices = v.finder.survey(auth.IdentityOf(view, view.Token(e.GetTokenId()), e.GetDelegated()), ws, e.Held, e.misfits, v.stays[ws.GetId()])
	}
	return e.choices
}

// recentChoices is choicesOf for a check that each round repeats.
func (v *visitor) recentChoices(ws *raftlogv1.Workspace, e *entry) *choices {
	return v.choicesOf(ws, e, max(choicesLife, time.Duration(len(v.queue.entries)*v.links.Count())*surveyShare))
}

// offer gives a request its runners, and says what its entry waits for. It reports whether there are any.
func (v *visitor) offer(ctx context.Context, view state.Reader, l *visitLine, e *entry, r *schedule.Request, mayMove bool) bool {
	ws, s, home := l.ws, l.stay, state.HomeOf(l.ws)
	c := v.recentChoices(ws, e)
	if c.none() {
		if refusal := cmp.Or(e.finalRefusal(home), c.refusal(home)); refusal != nil {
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
	case s.recalls > 0 || l.migrates:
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
		if c.awaitsHome && c.lacks.Reason == fit.NPU && v.links.Get(home) != nil {
			e.obstacle.text += "; " + home + ": " + c.lacks.Message
		}
	}
	isKeptFromOthers := anchor != "" && len(eligible) > len(here)
	if c.bound != "" || isKeptFromOthers {
		e.obstacle.text += "; it cannot visit another runner: " + cmp.Or(c.bound, anchor)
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

package gangs

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/input"
	"skerry.internal/coordinator/internal/fleet/fit"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// demand is what a gang asks of the runners besides that of its rank 0.
type demand struct {
	caller  auth.Identity
	head    string
	need    *skerryv1.Held
	network string
	// granted: a workload names the network policy, so the token need not.
	granted bool
	// refused has the runners that have refused a rank, with their reasons.
	refused map[string]string
}

// Check returns an error if no set of runners could ever serve a gang of the caller whose rank 0 is on head.
// network is empty for a job.
func (d *Director) Check(ctx context.Context, head string, need *skerryv1.Held, network string) error {
	w := demand{caller: auth.Caller(ctx), head: head, need: need, network: network}
	if l := d.Links.Get(head); l == nil || need.GetNodes() > skerryv1.MaxNodes || w.work().LacksHostNetwork(l.Inventory().Gangs) {
		return nil // that runner explains it
	}
	_, err := d.survey(d.Store.Read(), w)
	return err
}

// survey returns the runners that could take a rank now, best first. It returns an error if too few ever could.
// A runner that is down or cordoned may return to service.
func (d *Director) survey(view state.Reader, w demand) (usable []string, err error) {
	var ready []fit.Runner
	work, possible, lacking := w.work(), 1, map[string]string{}
	first := d.hostOf(fit.Runner{Name: w.head})
	for _, r := range d.Placer.RunnersFor(view, w.caller.Subject) {
		if r.Name == w.head || !together(view, w.head, r.Name) {
			continue
		}
		h := d.hostOf(r)
		otherVolume := fit.OtherRankVolume(first, h, work)
		switch why := fit.Rank.Reject(h, work); {
		case why.Reason == fit.OutOfScope || why.Reason == fit.Storage:
		case why.Reason != "" || w.refused[r.Name] != "" || otherVolume != "":
			lacking[r.Name] = cmp.Or(w.refused[r.Name], why.Message, otherVolume)
		default:
			possible++
			if fit.RankStart.Fits(h, work) {
				ready = append(ready, r)
			}
		}
	}
	slices.SortFunc(ready, func(a, b fit.Runner) int { return fit.Prefer(a, b, work.Request) })
	for _, r := range ready {
		usable = append(usable, r.Name)
	}
	if possible < int(w.need.GetNodes()) {
		err = tooFew(w, possible, lacking, view.Pilot(w.head) != nil)
	}
	return usable, err
}

func (d *Director) hostOf(r fit.Runner) *fit.Host {
	h := &fit.Host{Runner: r}
	if l := d.Links.Get(r.Name); l != nil {
		h.Gangs = l.Inventory().Gangs
		h.Scheduling = l.Inventory().Scheduling
	} else {
		h.Up = false // it may have disconnected since r was read
	}
	return h
}

// together reports whether two runners can be in one gang: both are permanent, or pilots of one job.
func together(view state.Reader, head, other string) bool {
	a, b := view.Pilot(head), view.Pilot(other)
	if a == nil || b == nil {
		return a == b
	}
	return a.GetGroup() != "" && a.GetGroup() == b.GetGroup() && b.GetReason() == ""
}

func (w demand) work() *fit.Work {
	work := fit.WorkOf(w.need, w.caller.Runners)
	work.Network = w.network
	work.Granted = w.granted || w.caller.GrantsNetwork(w.network)
	return work
}

func tooFew(w demand, possible int, lacking map[string]string, pilot bool) error {
	const named = 5
	var reasons []string
	for _, name := range slices.Sorted(maps.Keys(lacking))[:min(len(lacking), named)] {
		reasons = append(reasons, name+": "+input.Clip(lacking[name], input.MaxDetail))
	}
	remedy := "request fewer nodes or less on each, or ask an admin for more runners that your token allows"
	if pilot && possible == 1 {
		remedy = "set nodes in the request, so that the pool starts a job of that size"
	}
	e := problem.New(connect.CodeFailedPrecondition, problem.NoRunner, remedy, "the gang needs %d runners, and only %d can serve it%s",
		w.need.GetNodes(), possible, strings.TrimSuffix(" ("+strings.Join(reasons, "; ")+")", " ()"))
	e.Field = "nodes"
	return e
}

package gangs

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/auth"
	"skerry.internal/coordinator/internal/input"
	"skerry.internal/coordinator/placement"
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
	if l := d.Links.Get(head); l == nil || need.GetNodes() > skerryv1.MaxNodes || network != "" && w.lacksNetwork(l.Inventory().Gangs) {
		return nil // that runner explains it
	}
	_, err := d.survey(d.Store.Read(), w)
	return err
}

// survey returns the runners that could take a rank now, best first. It returns an error if too few ever could.
// A runner that is down or cordoned may return to service.
func (d *Director) survey(view state.Reader, w demand) (usable []string, err error) {
	var possible []placement.Runner
	lacking, ready := map[string]string{}, map[string]bool{}
	for _, r := range d.Placer.RunnersFor(view, w.caller.Subject) {
		if r.Name == w.head || r.Storage || !w.caller.Allows(r.Name) || !together(view, w.head, r.Name) {
			continue
		}
		known := r.Up && r.Capacity != nil
		if why := cmp.Or(w.refused[r.Name], d.lacks(w, r, known)); why != "" {
			lacking[r.Name] = why
			continue
		}
		ready[r.Name] = known && r.Schedule == "" && r.LaunchProblem == ""
		if !known {
			r.Devices = map[string]placement.Devices{skerryv1.DeviceNPU: {Count: math.MaxUint32}}
		}
		r.Up, r.Pilot, r.Occupied, r.Schedule, r.LaunchProblem = true, false, false, "", ""
		possible = append(possible, r)
	}
	decided := placement.Place(possible, w.request())
	for _, r := range decided.Rejected {
		lacking[r.Runner] = r.Message
	}
	for _, c := range decided.Candidates {
		if ready[c.Runner] {
			usable = append(usable, c.Runner)
		}
	}
	if fit := len(decided.Candidates) + 1; fit < int(w.need.GetNodes()) {
		err = tooFew(w, fit, lacking, view.Pilot(w.head) != nil)
	}
	return usable, err
}

// together reports whether two runners can be in one gang: both are permanent, or pilots of one job.
func together(view state.Reader, head, other string) bool {
	a, b := view.Pilot(head), view.Pilot(other)
	if a == nil || b == nil {
		return a == b
	}
	return a.GetGroup() != "" && a.GetGroup() == b.GetGroup() && b.GetReason() == ""
}

func (w demand) request() placement.Request {
	req := placement.Request{NPU: w.need.GetNpus(), Needs: placement.Needs{CPUs: w.need.GetCpus(), Memory: int64(min(w.need.GetMemory(), math.MaxInt64))}}
	for _, text := range w.need.GetSelector() {
		if c, err := placement.ParseCondition(text); err == nil { // routing has checked it
			req.Selector = append(req.Selector, c)
		}
	}
	return req
}

// lacks adds to placement's checks those that it only weighs or does not know.
func (d *Director) lacks(w demand, r placement.Runner, known bool) string {
	l := d.Links.Get(r.Name)
	if l == nil || !known {
		return ""
	}
	missing := slices.IndexFunc(w.need.GetVolumes(), func(name string) bool { return !slices.Contains(r.Volumes, name) })
	switch report := l.Inventory().Gangs; {
	case report == nil:
		return "it is too old for gangs"
	case w.network != "" && w.lacksNetwork(report):
		return fmt.Sprintf("it has no host network policy %.64q for your token", w.network)
	case missing >= 0:
		return fmt.Sprintf("it has no volume %.64q for your project", w.need.GetVolumes()[missing])
	}
	return ""
}

func (w demand) lacksNetwork(r *skerryv1.GangReport) bool {
	return !slices.Contains(r.GetNetworks(), w.network) || !w.granted && !w.caller.GrantsNetwork(w.network) && !slices.Contains(r.GetPublicNetworks(), w.network)
}

func tooFew(w demand, fit int, lacking map[string]string, pilot bool) error {
	const named = 5
	var reasons []string
	for _, name := range slices.Sorted(maps.Keys(lacking))[:min(len(lacking), named)] {
		reasons = append(reasons, name+": "+input.Clip(lacking[name], input.MaxDetail))
	}
	remedy := "request fewer nodes or less on each, or ask an admin for more runners that your token allows"
	if pilot && fit == 1 {
		remedy = "set nodes in the request, so that the pool starts a job of that size"
	}
	e := problem.New(connect.CodeFailedPrecondition, problem.NoRunner, remedy, "the gang needs %d runners, and only %d can serve it%s",
		w.need.GetNodes(), fit, strings.TrimSuffix(" ("+strings.Join(reasons, "; ")+")", " ()"))
	e.Field = "nodes"
	return e
}

package instances

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"skerry.internal/coordinator/placement"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// host is what placement knows of a runner.
type host struct {
	placement.Runner
	// report is nil for a runner that is down or too old.
	report *skerryv1.InstanceReport
	// live includes the starts that the report may lack.
	live       uint32
	memoryFree uint64
	// pooled marks a pilot that accepts the request.
	pooled bool
}

// need is what an instance asks of a runner.
type need struct {
	placement.Request
	// network is the policy, and granted says that the token names it.
	network string
	granted bool
	image   Location
}

// decision names each runner once.
type decision struct {
	// able are in order of preference. Those that seem full come last.
	able []host
	// unable would refuse, with a more precise error than placement has.
	unable []host
	// rejected says why a runner is not able. It omits those outside the token's scope.
	rejected []placement.Rejection
}

// place is a pure function, and the order of hosts does not matter.
func place(hosts []host, n need) (d decision) {
	d.able = make([]host, 0, len(hosts))
	for _, h := range hosts {
		why, refuses := h.rejection(n)
		switch {
		case why.Reason == "":
			d.able = append(d.able, h)
			continue
		case why.Reason == placement.OutOfScope:
			continue
		case refuses:
			d.unable = append(d.unable, h)
		}
		d.rejected = append(d.rejected, why)
	}
	// A registry's tag may have other architectures too, but only the known ones are certain.
	if slices.ContainsFunc(d.able, n.matches) {
		d.able = slices.DeleteFunc(d.able, func(h host) bool { return !n.matches(h) })
	}
	slices.SortFunc(d.able, n.prefer)
	slices.SortFunc(d.unable, func(a, b host) int { return cmp.Or(trueFirst(a.report != nil, b.report != nil), n.prefer(a, b)) })
	slices.SortFunc(d.rejected, func(a, b placement.Rejection) int { return cmp.Compare(a.Runner, b.Runner) })
	return d
}

// rejection returns the first reason against h. refuses says that the runner itself checks it.
func (h host) rejection(n need) (why placement.Rejection, refuses bool) {
	r, basic := h.Runner, n.Request
	r.Occupied, r.LaunchProblem, r.Pilot, basic.Needs = false, "", r.Pilot && !h.pooled, placement.Needs{}
	if one := []placement.Runner{r}; placement.Best(one, basic) == "" {
		why = placement.Place(one, basic).Rejected[0]
		if why.Reason == placement.Cordoned {
			why.Message = "it is cordoned"
		}
		return why, false
	}
	message := h.lacksImage(n)
	if refuses = message == ""; refuses {
		message = h.refusal(n)
	}
	if message == "" {
		return why, false
	}
	return placement.Rejection{Runner: h.Name, Reason: placement.Resources, Message: message}, refuses
}

func (h host) lacksImage(n need) string {
	if h.report == nil || n.image.Image == nil || n.image.Pullable || n.matches(h) {
		return ""
	}
	return fmt.Sprintf("it is %s, and the image is for %s", h.architecture(), n.image.Image.GetArchitecture())
}

func (h host) refusal(n need) string {
	networks := h.report.GetPublicNetworks()
	if n.granted {
		networks = h.report.GetNetworks()
	}
	missing := slices.DeleteFunc(slices.Clone(n.Needs.Volumes), func(name string) bool { return slices.Contains(h.Volumes, name) })
	switch problem := cmp.Or(h.report.GetSummary().GetProblem(), h.LaunchProblem); {
	case h.report == nil:
		return "it is too old for instances"
	case problem != "":
		return problem
	case n.network != "" && n.network != skerryv1.NetworkNone && !slices.Contains(networks, n.network):
		return fmt.Sprintf("it has no network policy %.64q for the token", n.network)
	case len(missing) > 0:
		return fmt.Sprintf("it lacks the volumes %.200s", strings.Join(missing, ", "))
	}
	if err := n.Needs.Check("spec.", h.Runner); err != nil {
		return err.Error()
	}
	return ""
}

// full includes a runner that has only its reserve left, which it may refuse.
func (h host) full() bool {
	return h.live+h.report.GetSummary().GetReserve() >= h.report.GetSummary().GetMax()
}

func (n need) holds(h host) bool {
	_, ok := n.image.Holders[h.Name]
	return ok
}

// matches reports whether a known copy of the image has h's architecture.
func (n need) matches(h host) bool {
	for _, architecture := range n.image.Holders {
		if architecture == "" || architecture == h.architecture() {
			return true
		}
	}
	return false
}

// prefer puts a permanent runner before a pilot, unless that would need a copy of the image.
func (n need) prefer(a, b host) int {
	return cmp.Or(trueFirst(!a.full(), !b.full()),
		trueFirst(n.image.Pullable || n.holds(a), n.image.Pullable || n.holds(b)),
		trueFirst(!a.pooled, !b.pooled), trueFirst(n.holds(a), n.holds(b)),
		spread(a, b), cmp.Compare(b.memoryFree, a.memoryFree), cmp.Compare(a.Name, b.Name))
}

// spread prefers the runner with fewer instances, but fills pilots so that others can end.
func spread(a, b host) int {
	if a.pooled && b.pooled {
		a, b = b, a
	}
	return cmp.Compare(a.live, b.live)
}

func trueFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}

package instances

import (
	"cmp"
	"slices"

	"skerry.internal/coordinator/internal/fit"
)

// host is what placement knows of a runner.
type host struct {
	fit.Host
	// live includes the starts that the report may lack.
	live       uint32
	memoryFree uint64
}

// need is what an instance asks of a runner.
type need struct {
	fit.Work
	image Location
}

// decision names each runner once.
type decision struct {
	// able are in order of preference. Those that seem full come last.
	able []host
	// unable would refuse, with a more precise error than placement has.
	unable []host
	// rejected says why a runner is not able. It omits those outside the token's scope.
	rejected []fit.Rejection
}

// place is a pure function, and the order of hosts does not matter.
func place(hosts []host, n need) (d decision) {
	d.able = make([]host, 0, len(hosts))
	if !n.image.Pullable {
		n.Image, n.Copies = n.image.Image, n.image.Holders
	}
	for i := range hosts {
		d.add(&hosts[i], &n.Work)
	}
	// A registry's tag may have other architectures too, but only the known ones are certain.
	if slices.ContainsFunc(d.able, n.matches) {
		d.able = slices.DeleteFunc(d.able, func(h host) bool { return !n.matches(h) })
	}
	slices.SortFunc(d.able, n.prefer)
	slices.SortFunc(d.unable, func(a, b host) int { return cmp.Or(trueFirst(a.Instances != nil, b.Instances != nil), n.prefer(a, b)) })
	slices.SortFunc(d.rejected, func(a, b fit.Rejection) int { return cmp.Compare(a.Runner, b.Runner) })
	return d
}

func (d *decision) add(h *host, w *fit.Work) {
	if why := fit.Instance.Reject(&h.Host, w); why.Reason != "" {
		if why.Reason != fit.OutOfScope {
			d.rejected = append(d.rejected, why)
		}
		return
	}
	if why := fit.InstanceStart.Reject(&h.Host, w); why.Reason != "" {
		d.unable = append(d.unable, *h)
		d.rejected = append(d.rejected, why)
		return
	}
	d.able = append(d.able, *h)
}

// full includes a runner that has only its reserve left, which it may refuse.
func (h host) full() bool {
	return h.live+h.Instances.GetSummary().GetReserve() >= h.Instances.GetSummary().GetMax()
}

func (n need) holds(h host) bool {
	_, ok := n.image.Holders[h.Name]
	return ok
}

// matches reports whether a known copy of the image has h's architecture.
func (n need) matches(h host) bool { return h.RunsAny(n.image.Holders) }

// prefer puts a permanent runner before a pilot, unless that would need a copy of the image.
func (n need) prefer(a, b host) int {
	return cmp.Or(trueFirst(!a.full(), !b.full()),
		trueFirst(n.image.Pullable || n.holds(a), n.image.Pullable || n.holds(b)),
		trueFirst(!a.Pooled, !b.Pooled), trueFirst(n.holds(a), n.holds(b)),
		spread(a, b), cmp.Compare(b.memoryFree, a.memoryFree), cmp.Compare(a.Name, b.Name))
}

// spread prefers the runner with fewer instances, but fills pilots so that others can end.
func spread(a, b host) int {
	if a.Pooled && b.Pooled {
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

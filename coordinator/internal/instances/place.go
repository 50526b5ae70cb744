package instances

import (
	"cmp"
	"math"
	"slices"

	"skerry.internal/coordinator/internal/fit"
)

// A runner is crowded if it has a quarter more instances than the emptiest one, and this many besides. A part of
// the image, such as a base layer, is worth less than all of it.
const slackWithLayers, slackWithImage = 4, 32

// groupHeadroom is the number of further members for which the runner of a new group should have capacity.
const groupHeadroom = 8

// host is what placement knows of a runner.
type host struct {
	fit.Host
	// live includes the starts that the report may lack.
	live       uint32
	memoryFree uint64
	// lacks is the size of the image's layers that it does not have.
	lacks int64
	// tooOld says that its version cannot get the image.
	tooOld bool
	// holds and crowded are set by place.
	holds, crowded bool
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
	// permanent says that a permanent runner that executes was considered.
	permanent bool
}

// place is a pure function, and the order of hosts does not matter.
func place(hosts []host, n need) (d decision) {
	d.able = make([]host, 0, len(hosts))
	if !n.image.Pullable {
		n.Image, n.Copies = n.image.Image, n.image.Holders
	}
	for i := range hosts {
		_, hosts[i].holds = n.image.Holders[hosts[i].Name]
		d.add(&hosts[i], &n.Work)
	}
	// A registry's tag may have other architectures too, but only the known ones are certain.
	if slices.ContainsFunc(d.able, n.matches) {
		d.able = slices.DeleteFunc(d.able, func(h host) bool { return !n.matches(h) })
	}
	markCrowded(d.able)
	slices.SortFunc(d.able, n.prefer)
	slices.SortFunc(d.unable, func(a, b host) int { return cmp.Or(trueFirst(a.Instances != nil, b.Instances != nil), n.prefer(a, b)) })
	slices.SortFunc(d.rejected, func(a, b fit.Rejection) int { return cmp.Compare(a.Runner, b.Runner) })
	return d
}

func (d *decision) add(h *host, w *fit.Work) {
	d.permanent = d.permanent || !h.Storage && !h.Pilot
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
func (h host) full() bool { return h.fullAfter(0) }

func (h host) fullAfter(starts uint32) bool {
	return h.live+starts+h.Instances.GetSummary().GetReserve() >= h.Instances.GetSummary().GetMax()
}

// markCrowded leaves out pilots, which are filled.
func markCrowded(hosts []host) {
	least := uint64(math.MaxUint32)
	for i := range hosts {
		if h := &hosts[i]; !h.Pooled && !h.tooOld && !h.full() {
			least = min(least, uint64(h.live))
		}
	}
	for i := range hosts {
		h, slack := &hosts[i], uint64(slackWithLayers)
		if h.holds {
			slack = slackWithImage
		}
		h.crowded = !h.Pooled && uint64(h.live) >= least+least/4+slack
	}
}

// matches reports whether a known copy of the image has h's architecture.
func (n need) matches(h host) bool { return h.RunsAny(n.image.Holders) }

// canGrow is false for a runner that a group could soon fill.
func (n need) canGrow(h host) bool { return !n.Grouped || !h.fullAfter(groupHeadroom) }

// avoidsCopy is false for a runner that lacks an agent's image, and for one so crowded that a copy is better.
func (n need) avoidsCopy(h host) bool { return n.image.Pullable || h.holds && !h.crowded }

// prefer puts a permanent runner before a pilot, unless that would need a copy of the image.
func (n need) prefer(a, b host) int {
	return cmp.Or(trueFirst(!a.tooOld, !b.tooOld), trueFirst(!a.full(), !b.full()), trueFirst(n.canGrow(a), n.canGrow(b)),
		trueFirst(n.avoidsCopy(a), n.avoidsCopy(b)),
		trueFirst(!a.Pooled, !b.Pooled), trueFirst(!a.crowded, !b.crowded), trueFirst(a.holds, b.holds), cmp.Compare(a.lacks, b.lacks),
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

package instances

import (
	"cmp"
	"math"
	"slices"
	"time"

	"skerry.internal/coordinator/internal/fleet/fit"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// A runner is crowded if it has a quarter more instances than the emptiest one, and this many besides. A part of
// the image, such as a base layer, is worth less than all of it. So is an image that an emptier runner can load on demand.
const slackWithLayers, slackWithLoan, slackWithImage = 4, 8, 32

// readShare says that a task reads about a tenth of its image.
const readShare = 10

// groupHeadroom is the number of further members for which the runner of a new group should have capacity.
const groupHeadroom = 8

// endingTime is the most time that a pilot near its end has left.
const endingTime = time.Hour

// host is what placement knows of a runner.
type host struct {
	fit.Host
	// live includes the starts that the report may lack.
	live       uint32
	memoryFree uint64
	// lacks is the size of the image's layers that it does not have.
	lacks int64
	// borrows says that it would load them on demand.
	borrows bool
	// tooOld says that its version cannot get the image.
	tooOld bool
	// refuses says that it has recently had no capacity for a start.
	refuses bool
	// These are set by place. older and ending compare a pilot's time with that of the freshest.
	holds, whole, crowded, older, ending bool
}

// need is what an instance asks of a runner.
type need struct {
	fit.Work
	image Location
	// failed has the runners on which this start has failed. They come last.
	failed []string
	// chips is how many it holds while it runs.
	chips uint32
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
	// barred has the kinds of runners that the image excludes.
	barred []string
}

// keep narrows able to the runners whose architecture suits the image.
func (d *decision) keep(suits func(host) bool) {
	d.able = slices.DeleteFunc(d.able, func(h host) bool {
		if suits(h) {
			return false
		}
		d.barred = append(d.barred, h.kind())
		return true
	})
}

// place is a pure function, and the order of hosts does not matter.
func place(hosts []host, n need) (d decision) {
	d.able = make([]host, 0, len(hosts))
	n.Architecture = n.fixed()
	for i := range hosts {
		hosts[i].holds = n.image.Holds(hosts[i].Name, n.variant(hosts[i]))
		hosts[i].whole = hosts[i].holds && !n.image.Incomplete[hosts[i].Name]
		d.add(&hosts[i], &n.Work)
	}
	// A registry's tag may have other architectures too, but only the known ones are certain.
	// Native runners exclude the others even if they are full, or a result would depend on the load.
	for _, suits := range []func(host) bool{n.ready, n.native, n.emulated} {
		if slices.ContainsFunc(d.able, suits) {
			d.keep(suits)
			break
		}
	}
	markCrowded(d.able)
	markOld(d.able)
	slices.SortFunc(d.able, func(a, b host) int {
		return cmp.Or(trueFirst(!slices.Contains(n.failed, a.Name), !slices.Contains(n.failed, b.Name)), n.prefer(a, b))
	})
	slices.SortFunc(d.unable, func(a, b host) int { return cmp.Or(trueFirst(a.Instances != nil, b.Instances != nil), n.prefer(a, b)) })
	slices.SortFunc(d.rejected, func(a, b fit.Rejection) int { return cmp.Compare(a.Runner, b.Runner) })
	return d
}

func (d *decision) add(h *host, w *fit.Work) {
	d.permanent = d.permanent || !h.Storage && !h.Pilot
	if why := fit.Instance.Reject(&h.Host, w); why.Reason != "" {
		if why.Reason == fit.Architecture {
			d.barred = append(d.barred, h.kind())
		}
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
func (h host) full() bool { return h.refuses || h.fullAfter(0) }

func (h host) fullAfter(starts uint32) bool {
	return h.live+starts+h.Instances.GetSummary().GetReserve() >= h.Instances.GetSummary().GetMax()
}

// cost is about how many bytes a start and its task wait for.
func (h host) cost() int64 {
	if h.borrows || h.holds {
		return h.lacks / readShare
	}
	return h.lacks
}

// markCrowded leaves out pilots, which are filled.
func markCrowded(hosts []host) {
	least, leastBorrower := uint64(math.MaxUint32), uint64(math.MaxUint32)
	for i := range hosts {
		if h := &hosts[i]; !h.Pooled && !h.tooOld && !h.full() {
			least = min(least, uint64(h.live))
			if h.borrows {
				leastBorrower = min(leastBorrower, uint64(h.live))
			}
		}
	}
	for i := range hosts {
		h, slack := &hosts[i], uint64(slackWithLayers)
		if h.holds {
			slack = slackWithImage
		}
		h.crowded = !h.Pooled && uint64(h.live) >= min(least+least/4+slack, leastBorrower+leastBorrower/4+slackWithLoan)
	}
}

// markOld cannot use the instance's timeout, because clients renew that.
func markOld(hosts []host) {
	var most time.Duration
	for i := range hosts {
		if h := &hosts[i]; h.Pooled {
			most = max(most, cmp.Or(h.Longest, math.MaxInt64))
		}
	}
	for i := range hosts {
		if h := &hosts[i]; h.Longest > 0 {
			h.older, h.ending = h.Longest < most/4*3, h.Longest < min(most/2, endingTime)
		}
	}
}

// perCPU is how many instances a pilot has for each of its CPUs, rounded down.
func (h host) perCPU() int {
	if !h.Pooled || h.Capacity.GetCpus() <= 0 {
		return 0
	}
	return int(float64(h.live) / h.Capacity.GetCpus())
}

// canGrow is false for a runner that a group could soon fill.
func (n need) canGrow(h host) bool { return !n.Grouped || !h.fullAfter(groupHeadroom) }

// avoidsCopy is false for a runner that lacks an agent's image, and for one so crowded that a copy is better.
func (n need) avoidsCopy(h host) bool { return n.image.Pullable || h.holds && !h.crowded }

// prefer puts a permanent runner before a pilot, unless that would need a copy of the image.
func (n need) prefer(a, b host) int {
	return cmp.Or(trueFirst(!a.tooOld, !b.tooOld), trueFirst(!a.full(), !b.full()), n.preferChips(a, b),
		trueFirst(!a.ending, !b.ending), trueFirst(n.canGrow(a), n.canGrow(b)),
		cmp.Compare(a.perCPU(), b.perCPU()), trueFirst(!a.older, !b.older), trueFirst(n.avoidsCopy(a), n.avoidsCopy(b)),
		trueFirst(!a.Pooled, !b.Pooled), trueFirst(!a.crowded, !b.crowded), trueFirst(a.whole, b.whole), trueFirst(a.holds, b.holds), cmp.Compare(a.cost(), b.cost()),
		spread(a, b), cmp.Compare(b.memoryFree, a.memoryFree), cmp.Compare(a.Name, b.Name))
}

// preferChips prefers a runner on which the instance need not wait, even if another has its image. The count of
// free chips lags behind a burst of starts, so those are spread. A pilot refuses what it cannot serve.
func (n need) preferChips(a, b host) int {
	free := func(h host) bool { return h.Devices[skerryv1.DeviceNPU].Free >= n.chips }
	order := trueFirst(free(a), free(b))
	switch {
	case n.chips == 0 || order != 0:
		return order
	case a.Pooled || b.Pooled:
		return trueFirst(!a.Pooled, !b.Pooled)
	}
	return spread(a, b)
}

// spread prefers the runner with fewer instances, but fills a pilot's CPUs so that others can end.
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

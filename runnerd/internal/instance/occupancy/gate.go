package occupancy

import (
	"cmp"
	"fmt"
	"maps"
	"time"

	"skerry.internal/internal/api/instancerecord"
	"skerry.internal/proto/problem"
)

// waitLife is how long a refused start counts as waiting. The coordinator asks again sooner.
const waitLife = 45 * time.Second

// Instance is one that is live, or asks to be.
type Instance struct {
	Agent, Family string
	// Group is the same for instances that need each other. Grouped says that it has asked for one.
	Group   string
	Grouped bool
	// Request is its memory limit, or 0.
	Request int64
	// Peak is the most memory that it had within Observed of its start.
	Peak     int64
	Observed time.Duration
	// Delayed is how long it has been live without a sandbox, for example during a pull.
	Delayed time.Duration
	// Age is how long it has been live, and Waited how long it has asked to be.
	Age, Waited time.Duration
}

// Runner is a runner at one time.
type Runner struct {
	Live []Instance
	// Max limits Live. Reserve is the part of it that a family with many leaves free.
	Max, Reserve int
	// LimitedBy names what sets Max; see Fit.
	LimitedBy string
	// Memory is that of all sandboxes, or 0 if it does not matter. Headroom is the part of Free that is kept for growth.
	Memory, Free, Headroom int64
}

func (r Runner) count(match func(Instance) bool) (n int) {
	for _, in := range r.Live {
		if match(in) {
			n++
		}
	}
	return n
}

func (r Runner) places() string {
	if cmp.Or(r.LimitedBy, MaxKey) == MaxKey {
		return MaxKey
	}
	return fmt.Sprintf("%d (%s)", r.Max, r.LimitedBy)
}

func (r Runner) members(group string) int {
	return r.count(func(in Instance) bool { return in.Group == group })
}

// Gate admits instances. Its caller orders the calls.
type Gate struct {
	// waiting has the groups of which one member is live and another was refused.
	waiting map[string]wait
	// refused has the agents whose latest starts all lacked memory.
	refused map[string]wait
	short   map[shape]short
	// loans are by family.
	loans map[string]loan
	ended history
}

type wait struct{ first, last time.Time }

func (w wait) renewed(now time.Time) wait { return wait{cmp.Or(w.first, now), now} }

// loan counts the places that a group has beyond its family's limit.
type loan struct {
	group  string
	places int
}

// NewGate returns a Gate that knows no earlier instance.
func NewGate() *Gate {
	return &Gate{waiting: map[string]wait{}, refused: map[string]wait{}, short: map[shape]short{}, loans: map[string]loan{}, ended: history{}}
}

// Admit returns a retryable error if an instance must wait.
func (g *Gate) Admit(r Runner, in Instance, now time.Time) error {
	g.forget(r, now)
	members := r.members(in.Group)
	if members > 0 && members < r.Max {
		g.waiting[in.Group] = g.waiting[in.Group].renewed(now)
	}
	full := g.checkCount(r, in.Family)
	if full != nil && !g.mayBorrow(r, in, members) {
		return full
	}
	if short := g.checkMemory(r, in, now); short != nil {
		g.refused[in.Agent] = g.refused[in.Agent].renewed(now)
		g.noteShort(r, in, now)
		return Lacks(short, instancerecord.LacksMemory, g.passed(r, in, now))
	}
	delete(g.refused, in.Agent)
	delete(g.waiting, in.Group)
	if full == nil {
		delete(g.loans, in.Family)
	} else {
		g.loans[in.Family] = loan{in.Group, g.loans[in.Family].places + 1}
	}
	return nil
}

// Check returns the limit that an instance would exceed, or nil. It records nothing.
func (g *Gate) Check(r Runner, in Instance, now time.Time) error {
	full := g.checkCount(r, in.Family)
	if full != nil && !g.mayBorrow(r, in, r.members(in.Group)) {
		return full
	}
	if short := g.checkMemory(r, in, now); short != nil {
		return Lacks(short, instancerecord.LacksMemory, false)
	}
	return nil
}

// checkMemory lets a new group start only if there is memory for a second member.
func (g *Gate) checkMemory(r Runner, in Instance, now time.Time) *problem.Error {
	others := 0
	if in.Grouped && r.members(in.Group) == 0 {
		others = 1
	}
	overdue := now.Sub(cmp.Or(g.refused[in.Agent].first, now)) > patience
	if err := checkMemory(r, in, others, g.ended, overdue); err != nil && !g.isStuck(r, in.Group, now) {
		return err
	}
	return nil
}

// Ended records the size of an instance that has run.
func (g *Gate) Ended(in Instance, now time.Time) { g.ended.add(in, now) }

func (g *Gate) forget(r Runner, now time.Time) {
	g.ended.forget(now)
	maps.DeleteFunc(g.waiting, func(_ string, w wait) bool { return now.Sub(w.last) > waitLife })
	maps.DeleteFunc(g.refused, func(_ string, w wait) bool { return now.Sub(w.last) > waitLife })
	maps.DeleteFunc(g.short, func(_ shape, s short) bool { return now.Sub(s.last) > waitLife })
	for family, l := range g.loans {
		l.places = min(l.places, r.members(l.group)-1)
		g.loans[family] = l
		if l.places <= 0 {
			delete(g.loans, family)
		}
	}
}

// checkCount gives the reserve only to a family that has fewer instances than are free. Each family
// therefore leaves about half of what it finds there to the next. A loan takes nothing from other families.
func (g *Gate) checkCount(r Runner, family string) error {
	own := r.count(func(in Instance) bool { return in.Family == family })
	free, lacks := r.Max-len(r.Live), instancerecord.LacksPlaces
	for borrower, l := range g.loans {
		if borrower != family {
			free += l.places
		} else {
			lacks = instancerecord.LacksShare
		}
	}
	switch {
	case free <= 0, len(r.Live) >= instancerecord.GroupCeiling(r.Max):
		return Lacks(problem.Limit("", fmt.Sprintf("%d instances on this runner (%s)", r.Max, cmp.Or(r.LimitedBy, MaxKey)), "stop some, or use another runner"), lacks, false)
	case free <= r.Reserve && own >= free:
		return Lacks(problem.Limit("", fmt.Sprintf("%d instances for your family on this runner, which keeps the last %d of %s for agents that have fewer (instances.reserve_percent)", own, r.Reserve, r.places()),
			"stop some, or use another runner"), instancerecord.LacksShare, false)
	}
	return nil
}

func (g *Gate) mayBorrow(r Runner, in Instance, members int) bool {
	l, lent := g.loans[in.Family]
	return members > 0 && members < r.Max && len(r.Live) < instancerecord.GroupCeiling(r.Max) && (!lent || l.group == in.Group)
}

// groupPatience is how long a member waits for memory that other work holds.
const groupPatience = 5 * time.Minute

// isStuck reports whether a group's member should try the memory that is left, because waiting will free none.
// The member then counts as a recent start, so they try one at a time.
func (g *Gate) isStuck(r Runner, group string, now time.Time) bool {
	w, waits := g.waiting[group]
	if !waits || r.Free < small || r.count(Instance.growing) > 0 {
		return false
	}
	working := r.count(func(in Instance) bool { return g.waiting[in.Group].last.IsZero() })
	return working == 0 || now.Sub(w.first) > groupPatience
}

package occupancy

import (
	"cmp"
	"fmt"
	"maps"
	"time"

	"skerry.internal/internal/api/instancerecord"
	"skerry.internal/proto/problem"
)

// waitLife is how long a refused member keeps its turn without asking again.
const waitLife = 7 * time.Second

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
	// loans are by family.
	loans map[string]loan
	ended history
}

type wait struct {
	agent       string
	first, last time.Time
}

// loan counts the places that a group has beyond its family's limit.
type loan struct {
	group  string
	places int
}

// NewGate returns a Gate that knows no earlier instance.
func NewGate() *Gate {
	return &Gate{waiting: map[string]wait{}, refused: map[string]wait{}, loans: map[string]loan{}, ended: history{}}
}

// Admit returns a retryable error if an instance must wait.
func (g *Gate) Admit(r Runner, in Instance, now time.Time) error {
	g.forget(r, now)
	members := r.members(in.Group)
	if members > 0 && members < r.Max {
		w, known := g.waiting[in.Group]
		if !known {
			w.first = now
		}
		g.waiting[in.Group] = wait{in.Agent, w.first, now}
	}
	ahead := 0
	for _, w := range g.waiting {
		if members == 0 && w.agent == in.Agent {
			ahead++
		}
	}
	full := g.checkCount(r, in.Family, ahead)
	if full != nil && !g.mayBorrow(r, in, members) {
		return full
	}
	if in.Grouped && members == 0 {
		ahead++
	}
	refused := g.refused[in.Agent]
	refused.first, refused.last = cmp.Or(refused.first, now), now
	if err := checkMemory(r, in, ahead, g.ended, now.Sub(refused.first) > patience); err != nil && !g.isStuck(r, in.Group, now) {
		g.refused[in.Agent] = refused
		return err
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

// Ended records the size of an instance that has run.
func (g *Gate) Ended(in Instance, now time.Time) { g.ended.add(in, now) }

func (g *Gate) forget(r Runner, now time.Time) {
	g.ended.forget(now)
	maps.DeleteFunc(g.waiting, func(_ string, w wait) bool { return now.Sub(w.last) > waitLife })
	maps.DeleteFunc(g.refused, func(_ string, w wait) bool { return now.Sub(w.last) > waitLife })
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
func (g *Gate) checkCount(r Runner, family string, ahead int) error {
	own := r.count(func(in Instance) bool { return in.Family == family })
	free := r.Max - len(r.Live) - ahead
	for borrower, l := range g.loans {
		if borrower != family {
			free += l.places
		}
	}
	switch {
	case free <= 0, len(r.Live) >= instancerecord.GroupCeiling(r.Max):
		return problem.Limit("", fmt.Sprintf("%d instances on this runner (%s)", r.Max, cmp.Or(r.LimitedBy, MaxKey)), "stop some, or use another runner").Retry()
	case free <= r.Reserve && own >= free:
		return problem.Limit("", fmt.Sprintf("%d instances for your family on this runner, which keeps the last %d of %s for agents that have fewer (instances.reserve_percent)", own, r.Reserve, r.places()),
			"stop some, or use another runner").Retry()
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

package occupancy

import (
	"maps"
	"slices"
	"time"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// maxShort limits the refused starts that Eased tries.
const maxShort = 64

// Lacks completes the refusal of a start. passed says that it would fit without those that began while it waited.
func Lacks(e *problem.Error, what string, passed bool) *problem.Error {
	e.Wait = &skerryv1.CapacityWait{Lacks: what, Passed: passed}
	return e.Retry()
}

// shape is the same for starts that memory admits alike.
type shape struct {
	agent, group string
	request      int64
}

// short is a start that lacked memory.
type short struct {
	in   Instance
	last time.Time
}

func (g *Gate) noteShort(r Runner, in Instance, now time.Time) {
	key := shape{agent: in.Agent, request: in.Request}
	if r.members(in.Group) > 0 {
		key.group = in.Group
	}
	if _, known := g.short[key]; known || len(g.short) < maxShort {
		g.short[key] = short{in, now}
	}
}

// AwaitsMemory reports whether Eased has something to try.
func (g *Gate) AwaitsMemory() bool { return len(g.short) > 0 }

// Eased reports, once, that a start which lacked memory would now get it.
func (g *Gate) Eased(r Runner, now time.Time) bool {
	g.forget(r, now)
	eased := slices.ContainsFunc(slices.Collect(maps.Values(g.short)), func(s short) bool { return g.checkMemory(r, s.in, now) == nil })
	if eased {
		clear(g.short)
	}
	return eased
}

// Places returns how many further instances fit at most, without a loan.
func (g *Gate) Places(limit, live int) int {
	for _, l := range g.loans {
		limit += l.places
	}
	return max(limit-live, 0)
}

// passed reports whether only instances that began while a start waited keep it out.
func (g *Gate) passed(r Runner, in Instance, now time.Time) bool {
	all := r.Live
	r.Live = nil
	for _, live := range all {
		if live.Age < in.Waited {
			r.Free += live.Peak
		} else {
			r.Live = append(r.Live, live)
		}
	}
	return len(r.Live) < len(all) && (len(r.Live) == 0 || g.checkMemory(r, in, now) == nil)
}

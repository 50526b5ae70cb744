package occupancy

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"skerry.internal/proto/problem"
)

const (
	// An instance's size is evidence after settleTime, and memory is kept for it until growTime.
	settleTime, growTime = 7 * time.Second, 12 * time.Second
	// An instance of less than small is idle, and none takes less than least.
	small, least = 32 << 20, 8 << 20
	// guess is the size of an unknown instance, unless an empty runner would then take fewer than minBurst or more than maxBurst.
	guess              = 256 << 20
	minBurst, maxBurst = 4, 64
	// outlierTime is how long a single large instance raises the expectation.
	outlierTime = time.Minute
	// patience is how long an agent's large instances can hold up a start of unknown size.
	patience = 30 * time.Minute
)

func (in Instance) growing() bool { return in.Observed < growTime }

func (in Instance) settled() bool { return in.Observed >= settleTime }

// checkMemory also keeps the instance's size free for each of some others. After a long wait beside
// instances that neither grow nor end, it no longer assumes that the new one is like them.
func checkMemory(r Runner, in Instance, others int, ended history, overdue bool) *problem.Error {
	if r.Memory == 0 {
		return nil
	}
	byAgent := map[string][]Instance{in.Agent: nil}
	for _, live := range r.Live {
		byAgent[live.Agent] = append(byAgent[live.Agent], live)
	}
	var kept, need int64
	for agent, live := range byAgent {
		f := newForecast(r.Memory, live, ended[agent])
		kept += f.growth(live, agent == in.Agent)
		if agent == in.Agent {
			burst := slices.ContainsFunc(live, Instance.growing)
			if overdue && !burst && in.Request == 0 && len(ended[agent]) == 0 {
				f.typical = min(f.typical, f.unknown)
			}
			need = f.need(in, burst) * int64(1+others)
		}
	}
	if need <= r.Free-r.Headroom-kept {
		return nil
	}
	e := problem.Limit("", "the memory for instances on this runner (instances.memory_percent)", "wait, stop some, or use another runner")
	e.Message += fmt.Sprintf(": %d MiB are free, recent starts may take %d MiB, and this one needs about %d MiB", max(r.Free-r.Headroom, 0)>>20, kept>>20, need>>20)
	return e
}

// forecast expects the sizes of one agent's instances.
type forecast struct {
	// typical is what nine in ten have stayed within. It applies to as many further starts as are vouched for.
	typical, unknown int64
	vouched          int
}

func newForecast(memory int64, live []Instance, ended []sample) *forecast {
	f := &forecast{typical: least, unknown: min(max(guess, memory/maxBurst), memory/minBurst), vouched: len(ended) - 1}
	all := slices.Clone(ended)
	for _, in := range live {
		if in.settled() {
			f.vouched++
		}
		if in.settled() || in.Peak >= small {
			all = append(all, sample{peak: in.Peak, age: in.Observed})
		}
	}
	f.vouched = max(f.vouched, f.vouched*f.vouched/4)
	slices.SortFunc(all, func(a, b sample) int { return cmp.Compare(b.peak, a.peak) })
	skip := len(all) / 10
	if len(all) > 0 && all[0].age > outlierTime {
		skip = max(skip, 1)
	}
	if skip < len(all) {
		f.typical = max(all[skip].peak, least)
	}
	return f
}

// expect uses up a vouched start.
func (f *forecast) expect(in Instance) int64 {
	switch {
	case in.settled():
	case f.vouched > 0:
		f.vouched--
	default:
		return cmp.Or(in.Request, max(f.typical, f.unknown))
	}
	return min(f.typical, cmp.Or(in.Request, f.typical))
}

// growth returns what the recent starts have yet to take. The limit of one that is delayed holds up only its own agent.
func (f *forecast) growth(live []Instance, own bool) int64 {
	recent := slices.DeleteFunc(slices.Clone(live), func(in Instance) bool { return !in.growing() })
	slices.SortFunc(recent, func(a, b Instance) int { return cmp.Compare(a.Observed, b.Observed) })
	var rest int64
	for _, in := range recent {
		rest += max(f.need(in, own || in.Delayed < growTime)-in.Peak, 0)
	}
	return rest
}

// need does not let a generous limit wait for ever: outside a burst, it counts like none.
func (f *forecast) need(in Instance, burst bool) int64 {
	if burst {
		return f.expect(in)
	}
	return min(f.expect(in), max(f.typical, f.unknown))
}

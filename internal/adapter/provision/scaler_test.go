package provision

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/internal/format/batch"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const tick = 15 * time.Second

// world simulates a coordinator and a scheduler. Each unit of load keeps one pilot busy.
type world struct {
	t      *testing.T
	random *rand.Rand
	scaler scaler
	pool   *skerryv1.Pool
	// A job waits up to 8 ticks. It then fails if broken is set, and otherwise lasts lifetime.
	lifetime time.Duration
	broken   bool
	failure  string
	starts   map[*skerryv1.Pilot]time.Time

	now, surplusSince  time.Time
	submitted, removed int
}

func forSeeds(t *testing.T, property func(*testing.T, *world)) {
	for seed := range uint64(100) {
		r := rand.New(rand.NewPCG(seed, 1))
		least := r.Uint32N(3)
		w := &world{t: t, random: r, now: time.Unix(1e9, 0), lifetime: 1000 * time.Hour, starts: map[*skerryv1.Pilot]time.Time{},
			scaler: scaler{idleTimeout: time.Duration(2+r.IntN(20)) * tick, lead: 12 * tick, backoff: 2 * tick},
			pool:   &skerryv1.Pool{Spec: &skerryv1.PoolSpec{MinPilots: least, MaxPilots: max(1, least+r.Uint32N(8))}}}
		if property(t, w); t.Failed() {
			t.Fatalf("seed %d: %v", seed, w.pool)
		}
	}
}

func (w *world) end(p *skerryv1.Pilot, reason string) {
	w.pool.Pilots = slices.DeleteFunc(w.pool.Pilots, func(q *skerryv1.Pilot) bool { return q == p })
	p.End, p.Ended = &skerryv1.PoolProblem{Reason: reason}, timestamppb.New(w.now)
	w.pool.Ended = slices.Insert(w.pool.Ended[:min(19, len(w.pool.Ended))], 0, p)
}

// advance starts and ends jobs, and gives the load to the oldest pilots.
func (w *world) advance(load int) {
	w.now = w.now.Add(tick)
	for _, p := range slices.Clone(w.pool.Pilots) {
		switch due := p.State == skerryv1.PilotPending && !w.now.Before(w.starts[p]); {
		case due && w.broken:
			w.end(p, w.failure)
		case due:
			p.State, p.Expires = skerryv1.PilotUp, timestamppb.New(w.now.Add(w.lifetime))
		case p.Expires != nil && !w.now.Before(p.Expires.AsTime()):
			w.end(p, batch.TimeLimit)
		}
	}
	for _, p := range w.up() {
		if load > 0 {
			p.IdleSince, load = nil, load-1
		} else if p.IdleSince == nil {
			p.IdleSince = timestamppb.New(w.now)
		}
	}
	w.pool.Demand = uint32(load)
}

func (w *world) up() []*skerryv1.Pilot {
	return slices.DeleteFunc(slices.Clone(w.pool.Pilots), func(p *skerryv1.Pilot) bool { return p.State != skerryv1.PilotUp })
}

// run applies the scaler for some ticks, and checks what must always hold.
func (w *world) run(ticks, load int) {
	for range ticks {
		w.advance(load)
		plan := w.scaler.plan(w.pool, w.surplusSince, w.now)
		w.surplusSince, w.submitted, w.removed = plan.surplusSince, w.submitted+plan.submit, w.removed+len(plan.retire)+len(plan.withdraw)
		for _, p := range plan.retire {
			if p.IdleSince == nil || w.now.Sub(p.IdleSince.AsTime()) < w.scaler.idleTimeout {
				w.t.Errorf("retired %v at %v", p, w.now)
			}
			w.end(p, reasonIdle)
		}
		for _, p := range plan.withdraw {
			w.end(p, reasonNotNeeded)
		}
		for range plan.submit {
			p := &skerryv1.Pilot{Name: fmt.Sprint(len(w.starts)), State: skerryv1.PilotPending, Created: timestamppb.New(w.now)}
			w.pool.Pilots, w.starts[p] = append(w.pool.Pilots, p), w.now.Add(time.Duration(w.random.IntN(9))*tick)
		}
		if n := uint32(len(w.pool.Pilots)); n > w.pool.Spec.MaxPilots || n < w.pool.Spec.MinPilots && !w.broken && len(w.scaler.failures(w.pool, w.now)) == 0 {
			w.t.Errorf("%d pilots", n)
		}
	}
}

func (w *world) size(load int) int {
	return min(max(load, int(w.pool.Spec.MinPilots)), int(w.pool.Spec.MaxPilots))
}

func TestScalerFollowsDemandWithoutOvershoot(t *testing.T) {
	forSeeds(t, func(t *testing.T, w *world) {
		for range 6 {
			load, before := w.random.IntN(12), len(w.pool.Pilots)
			w.submitted, w.removed = 0, 0
			w.run(60, load)
			if want := w.size(load); len(w.up()) != want || w.submitted != max(0, want-before) || w.removed != max(0, before-want) {
				t.Errorf("from %d pilots to a load of %d: %d are up, after %d submissions and %d removals", before, load, len(w.up()), w.submitted, w.removed)
			}
		}
	})
}

func TestScalerDoesNotOscillate(t *testing.T) {
	forSeeds(t, func(t *testing.T, w *world) {
		peak := 1 + w.random.IntN(10)
		for range 40 { // bursts, with pauses shorter than the idle timeout
			w.run(1+w.random.IntN(3), peak)
			w.run(w.random.IntN(int(w.scaler.idleTimeout/tick)), w.random.IntN(peak))
		}
		if w.submitted != w.size(peak) || w.removed != 0 {
			t.Errorf("a peak of %d caused %d submissions and %d removals", peak, w.submitted, w.removed)
		}
	})
}

func TestScalerBacksOffAndRecovers(t *testing.T) {
	forSeeds(t, func(t *testing.T, w *world) {
		w.broken, w.failure = true, batch.SchedulerDown
		w.run(int(time.Hour/tick), 10)
		if retries := w.submitted - w.size(10); retries < 5 || retries > int(time.Hour/maxBackoff)+4 {
			t.Errorf("%d retries in an hour", retries)
		}
		w.broken = false
		w.run(int(maxBackoff/tick)+30, 10)
		if len(w.up()) != w.size(10) {
			t.Errorf("%d pilots are up after the repair", len(w.up()))
		}
	})
}

func TestScalerReplacesPilotsBeforeTheirEnd(t *testing.T) {
	forSeeds(t, func(t *testing.T, w *world) {
		const lifetimes = 5
		load := w.random.IntN(4)
		w.lifetime, w.pool.Spec.MaxPilots = 100*tick, 20
		w.run(10, load)
		for range lifetimes * 100 {
			if w.run(1, load); len(w.up()) < w.size(load) {
				t.Fatalf("%d pilots are up for a load of %d: %v", len(w.up()), load, w.pool)
			}
		}
		if w.submitted > (lifetimes+1)*w.size(load) {
			t.Errorf("%d submissions for %d pilots", w.submitted, w.size(load))
		}
	})
}

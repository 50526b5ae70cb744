package turns

import (
	"cmp"
	"context"
	"slices"
	"time"

	"skerry.internal/coordinator/internal/instance/startqueue"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/base/pause"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// A survey is repeated after surveyEvery, or after idleFactor times its duration. A change of the fleet
	// shortens that to changeFactor times.
	surveyEvery              = 200 * time.Millisecond
	idleFactor, changeFactor = 400, 10
	// maxDemands limits the different requests for pilots of one agent.
	maxDemands = 16
)

// Need describes what starts wait for. Its functions may block, and run concurrently.
type Need struct {
	// Key is the same for needs that are equal. It has all the text of a request that the need keeps, because
	// the queue limits memory by its length.
	Key string
	// Scope is that of the token, and Wants what each start asks for.
	Scope []string
	Wants string
	// Runners returns those of some runners, or of all for nil, that could take a start if they had capacity.
	Runners func(among []string) []string
	// Pilot is the request to pools, or nil. PilotWait then returns the reason while no pilot has room, or why none can come.
	Pilot     *skerryv1.Held
	PilotWait func() error
	// Chips is set if its starts wait for the scheduler. They get no offers, so Runners returns none.
	Chips *ChipNeed
	// NoPlace says that its calls only need a runner to exist.
	NoPlace bool
}

func needOf(n *startqueue.Need) *Need {
	if n == nil {
		return nil
	}
	need, _ := n.Owner.(*Need)
	return need
}

func (n *Need) summons() bool { return n != nil && n.Pilot != nil }

// reason prefers the current state of a pool to the last refusal.
func (n *Need) reason(refusal error) error {
	if n.summons() {
		if wait := n.PilotWait(); MustWait(wait) {
			return wait
		}
	}
	return refusal
}

// Run is a leader's task.
func (t *Turns) Run(ctx context.Context) {
	own := t.tenure.Load()
	for ctx.Err() == nil {
		changed, began := t.store.ChangedIn(state.Fleet), time.Now()
		var again <-chan time.Time
		waits := own.survey(t.store.Read())
		took := time.Since(began)
		needed := own.needed
		if waits {
			again, needed = time.After(max(surveyEvery, idleFactor*took)), nil
		}
		pause.For(ctx, changeFactor*took)
		select {
		case <-ctx.Done():
		case <-changed:
		case <-needed:
		case <-again:
		}
	}
}

// survey renews the runners of each need. It reports false if there are no needs.
func (t *tenure) survey(view state.Reader) bool {
	needs := map[*startqueue.Need]*Need{}
	t.step(func(q *startqueue.Queue) {
		for n := range q.Needs() {
			needs[n] = needOf(n)
		}
		clear(t.compared)
		q.KeepRunners(func(name string) bool { return view.Runner(name) != nil })
	})
	for n, need := range needs {
		if need.Chips != nil {
			t.surveyChips(n, need.Chips)
			continue
		}
		runners := need.Runners(nil)
		var wait error
		if need.summons() {
			wait = need.PilotWait()
		}
		t.step(func(*startqueue.Queue) {
			n.SetRunners(runners)
			if len(runners) == 0 && !MustWait(wait) || len(runners) > 0 && need.NoPlace {
				n.Review()
			}
			if need.summons() && !MustWait(wait) {
				n.Dismiss()
			}
		})
	}
	return len(needs) > 0
}

func (t *tenure) surveyChips(n *startqueue.Need, need *ChipNeed) {
	runners := need.Runners()
	t.step(func(*startqueue.Queue) {
		need.surveyed = runners
		if len(runners) == 0 {
			n.Review()
		}
	})
}

// compare keeps a start from passing the queue on a runner that has become usable since the last survey.
func (t *tenure) compare(runner string) {
	var lacking map[*startqueue.Need]*Need
	t.step(func(q *startqueue.Queue) {
		if t.compared[runner] {
			return
		}
		for n := range q.Needs() {
			if lacking == nil {
				lacking = map[*startqueue.Need]*Need{}
			}
			if !n.Includes(runner) {
				lacking[n] = needOf(n)
			}
		}
	})
	if lacking == nil {
		return
	}
	for n, need := range lacking {
		if !slices.Contains(need.Runners([]string{runner}), runner) {
			delete(lacking, n)
		}
	}
	t.step(func(*startqueue.Queue) {
		for n := range lacking {
			n.AddRunner(runner)
		}
		t.compared[runner] = true
	})
}

// Demand passes each need that a further pilot could serve, with the number of its starts that still wait.
func (t *Turns) Demand(each func(pilot *skerryv1.Held, waiting int)) {
	type demand struct {
		*Need
		waiting int
	}
	var all []demand
	t.tenure.Load().step(func(q *startqueue.Queue) {
		for n := range q.Needs() {
			if need := needOf(n); need.summons() {
				all = append(all, demand{need, n.Waiting(time.Now())})
			}
		}
	})
	slices.SortFunc(all, func(a, b demand) int {
		return cmp.Or(cmp.Compare(min(b.waiting, 1), min(a.waiting, 1)), cmp.Compare(a.Key, b.Key))
	})
	counts := map[string]int{}
	for _, d := range all {
		if counts[d.Pilot.GetAgent()]++; counts[d.Pilot.GetAgent()] <= maxDemands {
			each(d.Pilot, d.waiting)
		}
	}
}

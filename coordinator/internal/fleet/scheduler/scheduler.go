// Package scheduler runs the leader's one order of waits. Package schedule has the rules; this one has
// the lock, the clock and the runners' reports.
//
// Held commands, instance starts and gangs are its sources. A source sets all of its requests,
// and is woken when their decisions change. Nothing is in Raft: a new leader gets the requests from
// the sources and the leases from the runners, and counts recent use from zero. It waits briefly for them.
package scheduler

import (
	"context"
	"reflect"
	"slices"
	"strconv"
	"sync"
	"time"

	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/internal/fleet/schedule"
	"skerry.internal/internal/base/pause"
)

// restFactor times a plan's duration passes before the next, because a large cluster reports all the time.
const restFactor = 4

// Scheduler is safe for concurrent use, and calls nothing that blocks.
type Scheduler struct {
	store    statestore.Store
	links    links.Directory
	settings func() Settings
	kick     chan struct{}

	mu        sync.Mutex
	state     *schedule.State
	sources   []*Source
	decisions map[string]schedule.Decision
	// reports has the last report of each runner with chips, and its link.
	reports map[string]report
	// superPods has the SuperPoD that each runner's latest rank reported.
	superPods map[string]string
	// admitted numbers the requests of Admit.
	admitted uint64
	// takingOver is set during awaitRunners.
	takingOver bool
}

// Source is one kind of wait.
type Source struct {
	*Scheduler
	wake     func()
	requests []*schedule.Request
}

// New returns a Scheduler that plans only during Run.
func New(store statestore.Store, links links.Directory, settings func() Settings) *Scheduler {
	return &Scheduler{store: store, links: links, settings: settings, kick: make(chan struct{}, 1), state: schedule.New(), reports: map[string]report{},
		superPods: map[string]string{}}
}

// Source adds one. wake must not block or call the Scheduler.
func (s *Scheduler) Source(wake func()) *Source {
	s.mu.Lock()
	defer s.mu.Unlock()
	source := &Source{Scheduler: s, wake: wake}
	s.sources = append(s.sources, source)
	return source
}

// Set replaces a source's requests, which must not change afterwards.
func (s *Source) Set(requests []*schedule.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !reflect.DeepEqual(s.requests, requests) {
		s.requests = requests
		s.replan()
	}
}

func (s *Scheduler) replan() {
	select {
	case s.kick <- struct{}{}:
	default:
	}
}

// Run is a leader's task.
func (s *Scheduler) Run(ctx context.Context) {
	defer s.reset()
	s.awaitRunners(ctx)
	for ctx.Err() == nil {
		began := time.Now()
		s.mu.Lock()
		deadline := s.plan()
		s.mu.Unlock()
		pause.For(ctx, restFactor*time.Since(began))
		var due <-chan time.Time
		if !deadline.IsZero() {
			due = time.After(deadline.Sub(s.store.Now()))
		}
		select {
		case <-ctx.Done():
		case <-s.kick:
		case <-due:
		}
	}
}

func (s *Scheduler) reset() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.state, s.decisions = schedule.New(), nil
	clear(s.reports)
	for _, source := range s.sources {
		source.requests = nil
	}
}

// plan decides for the sources' requests and some more. It returns when the next plan is due, and needs mu.
func (s *Scheduler) plan(requests ...*schedule.Request) time.Time {
	for _, source := range s.sources {
		requests = append(requests, source.requests...)
	}
	s.forgetEnded()
	now, before := s.store.Now(), s.decisions
	s.state.SetWeights(s.settings().ProjectWeights)
	s.state.NearestFirst = s.nearestFirst
	s.decisions = s.state.Plan(now, requests)
	for _, source := range s.sources {
		changed := func(r *schedule.Request) bool { return !s.decisions[r.ID].Equal(before[r.ID]) }
		if slices.ContainsFunc(source.requests, changed) {
			source.wake()
		}
	}
	return s.state.Deadline(now, requests)
}

// Decision returns that of the last plan, or zero for a request that it did not have.
func (s *Scheduler) Decision(id string) schedule.Decision {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.decisions[id]
}

// Take begins to use a request's promise, and returns its decision. Without a promise, that has no runners.
func (s *Scheduler) Take(id string) schedule.Decision {
	s.mu.Lock()
	defer s.mu.Unlock()
	if d := s.state.Take(id); d.Runners != nil {
		return d
	}
	d := s.decisions[id]
	d.Runners = nil
	return d
}

// Promised reports whether a request's promise still holds.
func (s *Scheduler) Promised(id string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.state.Promised(id)
}

// Withdraw ends a request's promise.
func (s *Scheduler) Withdraw(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.state.Promised(id) {
		s.state.Withdraw(s.store.Now(), id)
		delete(s.decisions, id)
		s.replan()
	}
}

// Admit takes a promise for a new request if it need not wait. It returns the id for Withdraw, or "".
func (s *Scheduler) Admit(r schedule.Request) (id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.takingOver {
		return ""
	}
	s.admitted++
	r.ID = "admitted " + strconv.FormatUint(s.admitted, 10)
	s.plan(&r)
	s.replan()
	if s.state.Take(r.ID).Runners == nil {
		return ""
	}
	return r.ID
}

// Reserved reports whether a runner's chips are kept for a request.
func (s *Scheduler) Reserved(runner string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.state.Reserved(runner)
}

// Order sorts waits that are served elsewhere, such as those for pilots.
func (s *Scheduler) Order(requests []*schedule.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.state.SetWeights(s.settings().ProjectWeights)
	s.state.Order(s.store.Now(), requests)
}

// Served uses the turn of an agent whose wait has ended elsewhere.
func (s *Scheduler) Served(agent string, chips bool) {
	party := s.PartyOf(agent)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.state.Served(s.store.Now(), party, chips)
}

package scheduler

import (
	"context"
	"slices"
	"time"

	"skerry.internal/internal/base/pause"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// maxTakeover limits how long a dead runner delays a new leader's grants. A runner may pause for 5 s between dials.
	maxTakeover  = 8 * time.Second
	takeoverPoll = 50 * time.Millisecond
	// refileTime lets the sources file the requests that need the last runner.
	refileTime = 500 * time.Millisecond
)

// awaitRunners keeps a new leader from granting chips until the runners that have any are connected.
// Before that, a gang has too few runners for a reservation, and later requests would take its chips.
func (s *Scheduler) awaitRunners(ctx context.Context) {
	if !s.expectsRunner() {
		return
	}
	s.setTakingOver(true)
	defer s.setTakingOver(false)
	limited, cancel := context.WithTimeout(ctx, maxTakeover)
	defer cancel()
	for s.expectsRunner() {
		if !pause.For(limited, takeoverPoll) {
			return
		}
	}
	pause.For(ctx, refileTime)
}

func (s *Scheduler) expectsRunner() bool {
	return slices.ContainsFunc(s.store.Read().Runners(), func(r *raftlogv1.Runner) bool {
		mayHaveChips := r.Chips == nil || r.GetChips() > 0
		return mayHaveChips && r.GetState() == skerryv1.RunnerUp && s.links.Get(r.GetName()) == nil
	})
}

func (s *Scheduler) isTakingOver() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.takingOver
}

func (s *Scheduler) setTakingOver(on bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.takingOver = on
}

package live

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/cluster/allocation"
	"skerry.internal/runnerd/internal/exec/supervised"
)

// Set holds the executions that have not ended, and why no more work is accepted.
type Set struct {
	storageOnly bool
	cut         chan struct{}

	mu     sync.Mutex
	byID   map[string]*Execution
	closed bool
	cutOff *skerryv1.PoolProblem
	// terminated says that the cutoff came with a signal to all processes.
	signalled  time.Time
	terminated bool
}

// NewSet returns an empty set. That of a storage runner accepts nothing.
func NewSet(storageOnly bool) *Set {
	return &Set{storageOnly: storageOnly, cut: make(chan struct{}), byID: map[string]*Execution{}}
}

// Accept adds and enqueues the execution that create returns. Both happen under one lock, so that
// ids sort as the queue does, which is how a restart rebuilds the queue.
func (s *Set) Accept(create func() *Execution) (*Execution, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.refusal(); err != nil {
		return nil, err
	}
	x := create()
	if s.byID[x.ID] != nil {
		return nil, fmt.Errorf("execution %s was sent twice", x.ID)
	}
	if err := x.Plan.Gate.Enqueue(false); err != nil {
		return nil, err
	}
	s.byID[x.ID] = x
	return x, nil
}

// Add adds an execution that an earlier daemon accepted.
func (s *Set) Add(x *Execution) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.byID[x.ID] = x
}

// Remove follows the final record.
func (s *Set) Remove(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.byID, id)
}

// Find returns nil if the execution has ended or does not exist.
func (s *Set) Find(id string) *Execution {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byID[id]
}

// All returns the executions in no order.
func (s *Set) All() []*Execution {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Values(s.byID))
}

// Where returns the executions that match.
func (s *Set) Where(match func(*Execution) bool) []*Execution {
	return slices.DeleteFunc(s.All(), func(x *Execution) bool { return !match(x) })
}

// Refusal returns an error if the runner accepts no new work.
func (s *Set) Refusal() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.refusal()
}

func (s *Set) refusal() error {
	switch {
	case s.closed:
		return ShuttingDown()
	case s.cutOff != nil:
		return allocation.Refusal()
	case s.storageOnly:
		return problem.New(connect.CodeFailedPrecondition, problem.Unsupported, "use another runner", "a storage runner executes nothing")
	}
	return nil
}

// Close refuses new work because the daemon stops.
func (s *Set) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
}

// CutOffReason begins the detail of the work that a pilot's end has stopped.
const CutOffReason = "the pilot's allocation ended"

// CutOff refuses new work because a pilot's allocation ends.
func (s *Set) CutOff(why *skerryv1.PoolProblem) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cutOff = why
	s.terminated = s.terminated || time.Since(s.signalled) < noticeTime
	select {
	case <-s.cut:
	default:
		close(s.cut)
	}
}

// Cut is closed by CutOff.
func (s *Set) Cut() <-chan struct{} { return s.cut }

// CutBy returns the argument of CutOff, or nil.
func (s *Set) CutBy() *skerryv1.PoolProblem {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.cutOff
}

// Kill ends an agent's execution and its group without a grace time, if it runs.
func (s *Set) Kill(ctx context.Context, agent, id, reason string) {
	x := s.Find(id)
	if x == nil || x.Agent != agent {
		return
	}
	x.Plan.Group.Kill(reason)
	if x.State() != skerryv1.StateQueued {
		x.Process.Stop(ctx, supervised.Stop{Reason: reason, Kill: true})
	}
}

// StopEach stops executions, and counts those that had no such request before.
func StopEach(ctx context.Context, all []*Execution, stop supervised.Stop) (first int) {
	// All are marked before any is stopped, or the next in a queue could start.
	for _, x := range all {
		if x.Process.Mark(stop) {
			first++
		}
	}
	for _, x := range all {
		x.Process.Stop(ctx, stop)
	}
	return first
}

package live

import (
	"cmp"
	"context"
	"math"
	"sync"

	"skerry.internal/internal/format/decodelimit"
	"skerry.internal/internal/telemetry/waitreason"
	"skerry.internal/runnerd/internal/exec/admission"
)

// Resources are what an execution requested. Zero means the runner's default,
// which reserves nothing.
type Resources struct {
	CPUs   float64 `json:"cpus,omitempty"`
	Memory int64   `json:"memory,omitempty"`
	Shm    int64   `json:"shm,omitempty"`
	// Family is the top-level agent that they count against. Executions without one,
	// such as environment builds, share one allowance.
	Family string `json:"family,omitempty"`
}

// amount counts /dev/shm only without a memory limit, which includes it.
func (r Resources) amount() admission.Amount {
	return admission.Amount{MilliCPUs: int64(math.Round(r.CPUs * 1000)), Memory: cmp.Or(r.Memory, r.Shm)}
}

// Slots makes executions wait for an admission.Queue.
type Slots struct {
	mu sync.Mutex
	// queue admits the executions that get a sandbox. served admits the commands that an instance
	// starts. Those share their instance's limits, and take only descriptors from the runner.
	queue, served *admission.Queue
	admitted      map[string]chan struct{}
}

// NewSlots admits n executions that together request at most capacity.
func NewSlots(n int, capacity Resources) *Slots {
	return &Slots{queue: admission.New(n, capacity.amount()), served: admission.New(servedSlots(), admission.Amount{}), admitted: map[string]chan struct{}{}}
}

// servedSlots is how many commands may run in all instances together.
func servedSlots() int {
	const most, descriptorsEach = 16384, 4
	return int(decodelimit.Descriptors(descriptorsEach, most))
}

func (s *Slots) queueOf(x *Execution) *admission.Queue {
	if x.Plan.Served {
		return s.served
	}
	return s.queue
}

func requestOf(x *Execution) admission.Request {
	return admission.Request{ID: x.ID, Family: x.Launch.Resources.Family, Amount: x.Launch.Resources.amount()}
}

// update changes the queue and wakes the executions that may then start.
func (s *Slots) update(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
	for _, id := range append(s.queue.Schedule(), s.served.Schedule()...) {
		close(s.admitted[id])
	}
}

func (s *Slots) release(x *Execution) {
	s.update(func() {
		s.queueOf(x).Remove(x.ID)
		delete(s.admitted, x.ID)
	})
}

// admit waits until x may start. It returns false if x is cancelled or ctx ends first.
func (s *Slots) admit(ctx context.Context, x *Execution) bool {
	admitted := make(chan struct{})
	s.update(func() {
		s.admitted[x.ID] = admitted
		s.queueOf(x).Add(requestOf(x))
	})
	select {
	case <-admitted:
	case <-x.Process.Stopping():
	case <-ctx.Done():
	}
	// These win a tie: a closing engine frees the slots of executions that still run.
	select {
	case <-x.Process.Stopping():
	case <-ctx.Done():
	default:
		return true
	}
	s.release(x)
	return false
}

// occupy counts an execution that is already running. It never waits.
func (s *Slots) occupy(x *Execution) {
	s.update(func() { s.queueOf(x).Occupy(requestOf(x)) })
}

// WaitingFor says why x has no slot yet, or returns "".
func (s *Slots) WaitingFor(x *Execution) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.queueOf(x).WaitingFor(x.ID)
}

func (s *Slots) position(x *Execution) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.queueOf(x).Position(x.ID)
}

// WaitReason is WaitingFor for metrics. An execution that does not wait here is starting.
func (s *Slots) WaitReason(x *Execution) waitreason.Reason {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch waits, forSlot := s.queueOf(x).Waits(x.ID); {
	case forSlot:
		return waitreason.Slot
	case waits:
		return waitreason.CPUOrMemory
	}
	return waitreason.Starting
}

// SetStrict makes the number of slots a hard limit, even if one family holds them all.
func (s *Slots) SetStrict(strict bool) {
	s.update(func() { s.queue.Strict = strict })
}

// Unclaimed returns the capacity that no execution has requested.
func (s *Slots) Unclaimed() Resources {
	s.mu.Lock()
	defer s.mu.Unlock()
	left := s.queue.Unclaimed()
	return Resources{CPUs: float64(left.MilliCPUs) / 1000, Memory: left.Memory}
}

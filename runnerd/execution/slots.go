package execution

import (
	"cmp"
	"math"
	"sync"

	"golang.org/x/sys/unix"

	"skerry.internal/runnerd/internal/admission"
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

// slots makes executions wait for an admission.Queue.
type slots struct {
	mu *sync.Mutex
	// queue admits the executions that get a sandbox. served admits the commands that an instance
	// starts. Those share their instance's limits, and take only descriptors from the runner.
	queue, served *admission.Queue
	admitted      map[string]chan struct{}
}

func newSlots(cfg Config) slots {
	return slots{new(sync.Mutex), admission.New(cfg.Slots, cfg.Capacity.amount()), admission.New(servedSlots(), admission.Amount{}), map[string]chan struct{}{}}
}

// servedSlots is how many commands may run in all instances together.
func servedSlots() int {
	const most, descriptorsEach = 16384, 4
	files := unix.Rlimit{Cur: most * descriptorsEach}
	_ = unix.Getrlimit(unix.RLIMIT_NOFILE, &files) // it cannot fail
	return int(min(files.Cur/descriptorsEach, most))
}

func (s slots) queueOf(x *live) *admission.Queue {
	if x.launch.served() {
		return s.served
	}
	return s.queue
}

func requestOf(x *live) admission.Request {
	return admission.Request{ID: x.record.Id, Family: x.launch.Resources.Family, Amount: x.launch.Resources.amount()}
}

// update changes the queue and wakes the executions that may then start.
func (s slots) update(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
	for _, id := range append(s.queue.Schedule(), s.served.Schedule()...) {
		close(s.admitted[id])
	}
}

func (s slots) release(x *live) {
	s.update(func() {
		s.queueOf(x).Remove(x.record.Id)
		delete(s.admitted, x.record.Id)
	})
}

// admit waits until x may start. It returns nil if x is cancelled or closed is
// closed first. free may be called more than once.
func (s slots) admit(x *live, closed <-chan struct{}) (free func()) {
	admitted := make(chan struct{})
	s.update(func() {
		s.admitted[x.record.Id] = admitted
		s.queueOf(x).Add(requestOf(x))
	})
	select {
	case <-admitted:
	case <-x.cancelled:
	case <-closed:
	}
	// These win a tie: a closing engine frees the slots of executions that still run.
	select {
	case <-x.cancelled:
	case <-closed:
	default:
		return func() { s.release(x) }
	}
	s.release(x)
	return nil
}

// occupy counts an execution that is already running. It never waits.
func (s slots) occupy(x *live) (free func()) {
	s.update(func() { s.queueOf(x).Occupy(requestOf(x)) })
	return func() { s.release(x) }
}

// waitingFor describes what x waits for in admit.
func (s slots) waitingFor(x *live) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.queueOf(x).WaitingFor(x.record.Id)
}

// SetStrictSlots makes Config.Slots a hard limit, even if one family holds them all.
func (e *Engine) SetStrictSlots(strict bool) {
	e.slots.update(func() { e.slots.queue.Strict = strict })
}

// Capacity returns what executions can reserve, and the part that none has requested.
func (e *Engine) Capacity() (total, free Resources) {
	e.slots.mu.Lock()
	defer e.slots.mu.Unlock()
	left := e.slots.queue.Unclaimed()
	return e.cfg.Capacity, Resources{CPUs: float64(left.MilliCPUs) / 1000, Memory: left.Memory}
}

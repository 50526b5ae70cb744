package execution

import "sync"

// Resources are what an execution requested. Zero means the runner's default.
type Resources struct {
	CPUs   float64 `json:"cpus,omitempty"`
	Memory int64   `json:"memory,omitempty"`
	Shm    int64   `json:"shm,omitempty"`
}

// slots limits the executions that run at the same time.
type slots chan struct{}

func newSlots(cfg Config) slots { return make(slots, cfg.Slots) }

// admit waits until x may start. It returns nil if x is cancelled or closed is
// closed first. free may be called more than once.
func (s slots) admit(x *live, closed <-chan struct{}) (free func()) {
	select {
	case s <- struct{}{}:
		return sync.OnceFunc(func() { <-s })
	case <-x.cancelled:
	case <-closed:
	}
	return nil
}

// occupy counts an execution that is already running. It never waits.
func (s slots) occupy(*live) (free func()) {
	select {
	case s <- struct{}{}:
		return sync.OnceFunc(func() { <-s })
	default:
		return func() {}
	}
}

// waitingFor describes what x waits for in admit.
func (s slots) waitingFor(*live) string {
	if len(s) < cap(s) {
		return ""
	}
	return "a free slot"
}

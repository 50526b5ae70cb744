package instanceio

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"skerry.internal/internal/api/apiretry"
	"skerry.internal/internal/api/bearer"
	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/api/instancerecord"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// The first start of a line asks this often. With many lines, they share linesAtFullRate of those rates.
	askEvery, linesAtFullRate = 150 * time.Millisecond, 8
	// remindEvery is how often the other starts ask, so that a pool counts them.
	remindEvery = 5 * time.Second
	// turnLimit is how long one attempt holds up its line. A slower one is usually getting its image.
	turnLimit = 500 * time.Millisecond
)

// LacksCapacity reports whether a start was refused until a runner has capacity, or a pool has a pilot.
func LacksCapacity(err error) bool {
	p := problem.Of(err)
	return p.GetRetryable() && (p.Reason == problem.LimitExceeded || p.Reason == problem.WaitingForPilot)
}

// FaultOfStart takes the last error of a start that was given up. It returns nil if that is the request's own.
func FaultOfStart(err error) *Fault {
	switch reason := problem.Of(err).GetReason(); {
	case LacksCapacity(err), reason == problem.RunnerDraining, reason == problem.RunnerCordoned, reason == problem.NoRunner && apiretry.Temporary(err):
		return &Fault{ending.NoCapacity, "the start was given up: " + err.Error()}
	case reason == problem.AllocationEnded:
		return &Fault{ending.PilotEnded, err.Error()}
	case reason == problem.PilotLost:
		return &Fault{ending.FilesLost, err.Error()}
	case reason == problem.UpstreamFailed && problem.Of(err).GetRetryable():
		return &Fault{ending.ImageUnavailable, err.Error()}
	case reason == problem.StoreFailed:
		return &Fault{ending.HostDisk, err.Error()}
	case IsOutage(err):
		return &Fault{ending.Unreachable, "the start was given up: " + err.Error()}
	}
	return nil
}

// LineOf returns the same text for starts that wait for the same capacity.
func LineOf(req *skerryv1.StartInstanceRequest) string {
	s := req.GetSpec()
	return fmt.Sprintln(req.Runner, req.RunnerSelector, req.Npu, s.GetCpus(), s.GetMemory(), s.GetShm(), s.GetTimeoutS(), s.GetNetwork(),
		s.GetNpu(), s.GetNpuKind(), s.GetHostNetwork(), s.GetGroup(), s.GetJoin(), s.GetEnvironmentId(), s.GetVolumes(), instancerecord.NamedVolumes(s))
}

// Queue orders a listener's starts that wait for capacity, oldest first. The zero value is ready.
type Queue struct {
	mu    sync.Mutex
	lines map[string][]*waiter
}

// waiter is one start. The Queue's lock guards refusal and slow.
type waiter struct {
	line string
	wake chan struct{}
	// refusal is nil until it has to wait.
	refusal error
	slow    bool
}

// Do repeats attempt while the cluster lacks capacity or is unreachable. It passes each reason to waiting.
// When ctx ends, it returns the last reason. It does not interrupt an attempt, whose outcome would then be unknown.
func (q *Queue) Do(ctx context.Context, line string, waiting func(error), attempt func() error) error {
	w, err := q.enter(bearer.Of(ctx) + " " + line)
	defer q.leave(w)
	var failed failures
	for {
		if LacksCapacity(err) {
			failed = failures{}
			waiting(err)
			if !q.awaitTurn(ctx, w) {
				return err
			}
		}
		err = q.try(w, attempt)
		if LacksCapacity(err) {
			PatienceOf(ctx).Note(nil)
			continue
		}
		if !failed.retry(ctx, err) {
			return err
		}
		waiting(err)
	}
}

// enter returns the refusal of an earlier start that is waiting.
func (q *Queue) enter(line string) (*waiter, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	w := &waiter{line: line, wake: make(chan struct{}, 1)}
	if first := q.first(line); first != nil {
		w.refusal = first.refusal
	}
	if q.lines == nil {
		q.lines = map[string][]*waiter{}
	}
	q.lines[line] = append(q.lines[line], w)
	return w, w.refusal
}

func (q *Queue) leave(w *waiter) {
	q.update(w, func() {
		q.lines[w.line] = slices.DeleteFunc(q.lines[w.line], func(other *waiter) bool { return other == w })
		if len(q.lines[w.line]) == 0 {
			delete(q.lines, w.line)
		}
	})
}

// first returns the start whose turn it is, or nil. It needs mu.
func (q *Queue) first(line string) *waiter {
	for _, w := range q.lines[line] {
		if w.refusal != nil && !w.slow {
			return w
		}
	}
	return nil
}

// update wakes the next start if a change ends w's turn.
func (q *Queue) update(w *waiter, change func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	hadTurn := q.first(w.line) == w
	change()
	if next := q.first(w.line); hadTurn && next != nil && next != w && len(next.wake) == 0 {
		next.wake <- struct{}{}
	}
}

func (q *Queue) try(w *waiter, attempt func() error) error {
	ended := false
	limit := time.AfterFunc(turnLimit, func() { q.update(w, func() { w.slow = !ended }) })
	defer limit.Stop()
	err := attempt()
	q.update(w, func() {
		ended, w.slow, w.refusal = true, false, nil
		if LacksCapacity(err) {
			w.refusal = err
		}
	})
	return err
}

func (q *Queue) awaitTurn(ctx context.Context, w *waiter) bool {
	q.mu.Lock()
	delay := remindEvery
	if q.first(w.line) == w {
		delay = min(delay, askEvery*time.Duration(max(1, len(q.lines)/linesAtFullRate)))
	}
	q.mu.Unlock()
	select {
	case <-ctx.Done():
	case <-w.wake:
	case <-time.After(delay):
	}
	return ctx.Err() == nil
}

// LabelLeaseNPU is a container's label or a sandbox's metadata that replaces its listener's InstanceSpec.lease_npu.
const LabelLeaseNPU = "skerry.lease_npu"

package toolkit

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"skerry.internal/cmd/runnerd-tools/internal/diskcache"
	"skerry.internal/internal/api/toolspec"
	"skerry.internal/internal/telemetry/panics"
	"skerry.internal/proto/problem"
)

// maxAbandoned limits both the work without a caller and the results that wait for one.
const maxAbandoned = 32

var unclaimed = diskcache.Cache[outcome]{Dir: ".unclaimed", Entries: maxAbandoned, Lifetime: toolspec.RepeatWithin}

// Waiters counts the calls that wait for one piece of work.
type Waiters struct {
	mu     sync.Mutex
	n      int
	joined time.Time
}

// Join adds a call.
func (w *Waiters) Join() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.n, w.joined = w.n+1, time.Now()
}

// TakeOver adds a call with the same arguments, unless it is meant to run beside one that has just begun.
func (w *Waiters) TakeOver() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.n > 0 && time.Since(w.joined) < toolspec.RepeatAfter {
		return false
	}
	w.n, w.joined = w.n+1, time.Now()
	return true
}

// Leave removes a call.
func (w *Waiters) Leave() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.n--
}

// Any reports whether a call is waiting.
func (w *Waiters) Any() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.n > 0
}

// HandleLasting registers a tool whose work continues if the call is interrupted.
// The same call then waits for that work, or gets its result once. run must limit its own time.
func HandleLasting[A any](w *Worker, tool string, run func(context.Context, Call, A) (Result, error)) {
	all := &flights{worker: w}
	Handle(w, tool, func(ctx context.Context, call Call, a A) (Result, error) {
		f, repeated, err := all.join(call.Fingerprint(), func(ctx context.Context) (Result, error) { return run(ctx, call, a) })
		if err != nil {
			return Result{}, err
		}
		select {
		case <-f.done:
		case <-ctx.Done():
		}
		err = ctx.Err()
		if all.leave(f, err == nil); err != nil {
			return Result{}, err
		}
		return f.result(repeated)
	})
}

// outcome is how work ended.
type outcome struct {
	Started time.Time
	Value   json.RawMessage
	Text    []string
	Refusal *problem.Error

	failure error // of Skerry itself; not stored, so that the same call starts again
}

func (o outcome) result(repeated bool) (Result, error) {
	switch text := slices.Clone(o.Text); {
	case o.Refusal != nil:
		return Result{}, o.Refusal
	case o.failure != nil || !repeated:
		return Result{o.Value, text}, o.failure
	case len(text) == 0:
		return Result{o.Value, []string{"note: " + toolspec.RepeatNote(o.Started), string(o.Value)}}, nil
	default:
		text[0] = "note: " + toolspec.RepeatNote(o.Started) + "\n" + text[0]
		return Result{o.Value, text}, nil
	}
}

// flight is the work of one call. Its outcome is set before done is closed.
type flight struct {
	outcome
	fingerprint string
	waiters     Waiters
	done        chan struct{}

	ended, delivered bool // guarded by flights.mu
}

func (f *flight) run(ctx context.Context, work func(context.Context) (Result, error)) {
	defer func() {
		if p := recover(); p != nil {
			panics.Report(slog.Default(), "tool", p) // the call may have ended
			f.failure = panicError(p)
		}
	}()
	res, err := work(ctx)
	if refusal, ok := errors.AsType[*problem.Error](err); ok {
		f.Refusal = new(*refusal)
		f.Refusal.Cause = nil
	} else if f.failure = err; err == nil {
		f.Text = res.Text
		f.Value, f.failure = res.encode()
	}
}

// flights has the unfinished work of one tool.
type flights struct {
	worker *Worker

	mu   sync.Mutex
	list []*flight
}

// join finds the work of an earlier call, or starts it.
func (s *flights) join(fingerprint string, work func(context.Context) (Result, error)) (_ *flight, repeated bool, _ error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	abandoned := 0
	for _, f := range s.list {
		if f.fingerprint == fingerprint && !f.delivered && f.waiters.TakeOver() {
			return f, true, nil
		} else if !f.waiters.Any() {
			abandoned++
		}
	}
	f := &flight{fingerprint: fingerprint, done: make(chan struct{})}
	f.waiters.Join()
	if f.outcome, f.ended = unclaimed.Get(fingerprint); f.ended {
		unclaimed.Delete(fingerprint)
		close(f.done)
		return f, true, nil
	}
	if abandoned >= maxAbandoned {
		return nil, false, problem.Limit("", fmt.Sprintf("%d interrupted calls that are still running", maxAbandoned), "repeat one of them to wait for its result").Retry()
	}
	f.outcome, s.list = outcome{Started: time.Now()}, append(s.list, f)
	s.worker.Go(func(ctx context.Context) {
		f.run(ctx, work)
		s.mu.Lock()
		defer s.mu.Unlock()
		f.ended = true
		close(f.done)
		s.settle(f)
	})
	return f, false, nil
}

func (s *flights) leave(f *flight, delivered bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f.waiters.Leave()
	f.delivered = f.delivered || delivered
	s.settle(f)
}

// settle removes work that has ended, and stores its outcome if no call has received it.
func (s *flights) settle(f *flight) {
	if !f.ended || f.waiters.Any() {
		return
	}
	s.list = slices.DeleteFunc(s.list, func(other *flight) bool { return other == f })
	if !f.delivered && f.failure == nil {
		if err := unclaimed.Put(f.fingerprint, f.outcome); err != nil {
			slog.Default().Warn("result of an interrupted call not stored", "error", err)
		}
	}
}

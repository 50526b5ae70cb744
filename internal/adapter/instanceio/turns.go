package instanceio

import (
	"cmp"
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/api/bearer"
	"skerry.internal/internal/base/pause"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

const (
	// A start without a ticket asks again after minPoll, plus pollPerStart for each other one.
	minPoll, pollPerStart, maxPoll = 150 * time.Millisecond, 10 * time.Millisecond, 5 * time.Second
	// maxWatched is the coordinator's limit.
	maxWatched = 32768
	// gatherPerStart delays a new watch after a change, so that a long list is not sent for each.
	gatherPerStart = 4 * time.Microsecond
	// At most maxDue starts are repeated in each duePause, so that they stay within the agent's concurrent calls.
	maxDue, duePause = 64, 50 * time.Millisecond
	// After outageLimit without a leader, the starts are told of the outage.
	outageLimit, outagePause = 10 * time.Second, 200 * time.Millisecond
)

// turns waits until the coordinator says that a start should be repeated. One call serves all starts of a token.
// The zero value is ready.
type turns struct {
	polling atomic.Int64

	mu      sync.Mutex
	watches map[string]*watch
}

// watch has the waiting starts of one token.
type watch struct {
	starts  map[*waiter]bool
	changed chan struct{}
}

type waiter struct {
	ticket uint64
	since  time.Time
	// due gets nil, or a long outage.
	due chan error
}

// await returns nil if the start should be repeated or ctx has ended.
func (t *turns) await(ctx context.Context, api skerryv1connect.StartQueueServiceClient, since time.Time, refusal error) (outage error) {
	own := &waiter{problem.Of(refusal).GetWait().GetTicket(), since, make(chan error, 1)}
	if own.ticket == 0 { // an older coordinator, or a wait for something else
		defer t.polling.Add(-1)
		delay := min(minPoll+time.Duration(t.polling.Add(1)-1)*pollPerStart, maxPoll)
		pause.For(ctx, delay/2+rand.N(delay)) //nolint:gosec // no secret
		return nil
	}
	token := bearer.Of(ctx)
	t.change(token, func(w *watch) {
		if w == nil {
			w = &watch{starts: map[*waiter]bool{}, changed: make(chan struct{}, 1)}
			t.watches[token] = w
			go t.run(context.WithoutCancel(ctx), api, token, w)
		}
		w.starts[own] = true
	})
	select {
	case outage = <-own.due:
	case <-ctx.Done():
		t.change(token, func(w *watch) {
			if w != nil {
				delete(w.starts, own)
			}
		})
	}
	return outage
}

func (t *turns) change(token string, change func(*watch)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.watches == nil {
		t.watches = map[string]*watch{}
	}
	w := t.watches[token]
	change(w)
	if w != nil && len(w.changed) == 0 {
		w.changed <- struct{}{}
	}
}

// list returns the oldest first. If there are none, it ends the watch.
func (t *turns) list(token string, w *watch, last []*waiter) []*waiter {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(w.starts) == 0 {
		delete(t.watches, token)
		return nil
	}
	select {
	case <-w.changed:
	default:
	}
	if rest := slices.DeleteFunc(last, func(own *waiter) bool { return !w.starts[own] }); len(rest) == len(w.starts) {
		return rest
	}
	return slices.SortedFunc(maps.Keys(w.starts), func(a, b *waiter) int { return a.since.Compare(b.since) })
}

func (t *turns) run(ctx context.Context, api skerryv1connect.StartQueueServiceClient, token string, w *watch) {
	var all []*waiter
	var failing time.Time
	for {
		if all = t.list(token, w, all); all == nil {
			return
		}
		due, err := w.call(ctx, api, all[:min(len(all), maxWatched)])
		if err == nil {
			failing = time.Time{}
		} else {
			failing = cmp.Or(failing, time.Now())
			pause.For(ctx, outagePause)
			if !IsOutage(err) {
				due = all
			} else if time.Since(failing) > outageLimit {
				t.release(w, all, err)
			}
		}
		t.release(w, due[:min(len(due), maxDue)], nil)
		if len(due) > maxDue {
			pause.For(ctx, duePause)
		}
	}
}

func (t *turns) release(w *watch, due []*waiter, outage error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, own := range due {
		delete(w.starts, own)
		own.due <- outage
	}
}

// call returns nothing if the list has changed meanwhile.
func (w *watch) call(ctx context.Context, api skerryv1connect.StartQueueServiceClient, all []*waiter) (due []*waiter, _ error) {
	ctx, cancel := context.WithCancel(ctx)
	var stopping sync.WaitGroup
	defer stopping.Wait()
	defer cancel()
	stopping.Go(func() {
		select {
		case <-w.changed:
			pause.For(ctx, time.Duration(len(all))*gatherPerStart)
			cancel()
		case <-ctx.Done():
		}
	})
	req, now := &skerryv1.AwaitTurnsRequest{Tickets: make([]uint64, len(all)), WaitedMs: make([]uint64, len(all))}, time.Now()
	for i, own := range all {
		req.Tickets[i], req.WaitedMs[i] = own.ticket, uint64(now.Sub(own.since).Milliseconds())
	}
	res, err := api.AwaitTurns(ctx, connect.NewRequest(req))
	if err != nil && ctx.Err() == nil {
		return nil, err
	}
	if err != nil {
		return nil, nil
	}
	tickets := map[uint64]bool{}
	for _, ticket := range res.Msg.GetDue() {
		tickets[ticket] = true
	}
	return slices.DeleteFunc(slices.Clone(all), func(own *waiter) bool { return !tickets[own.ticket] }), nil
}

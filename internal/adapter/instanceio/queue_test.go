package instanceio

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// leader makes the tickets of due due, once.
type leader struct {
	due chan uint64

	mu    sync.Mutex
	calls int
	last  *skerryv1.AwaitTurnsRequest
	fails error
}

func (l *leader) AwaitTurns(ctx context.Context, req *connect.Request[skerryv1.AwaitTurnsRequest]) (*connect.Response[skerryv1.AwaitTurnsResponse], error) {
	l.mu.Lock()
	l.calls, l.last = l.calls+1, req.Msg
	err, res := l.fails, &skerryv1.AwaitTurnsResponse{}
	l.mu.Unlock()
	if err != nil {
		return nil, err
	}
	select {
	case ticket := <-l.due:
		res.Due = []uint64{ticket}
	case <-time.After(30 * time.Second):
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	return connect.NewResponse(res), nil
}

// with runs after everything that can happen within a time.
func (l *leader) with(after time.Duration, do func()) {
	time.Sleep(after)
	l.mu.Lock()
	defer l.mu.Unlock()
	do()
}

// startOnce is refused once, with a ticket, and then sends that.
func startOnce(ctx context.Context, q *Queue, ticket uint64, started chan<- uint64) {
	refusal := problem.Limit("", "1 instance", "wait").Retry()
	refusal.Wait = &skerryv1.CapacityWait{Ticket: ticket}
	refused := false
	go func() {
		_ = q.Do(ctx, func(error) { refused = true }, func() error {
			if !refused {
				return refusal
			}
			started <- ticket
			return nil
		})
	}()
	time.Sleep(time.Second)
}

func TestOneCallWaitsForAllStarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, started := &leader{due: make(chan uint64)}, make(chan uint64, 9)
		q := &Queue{API: l}
		impatient, leave := context.WithCancel(t.Context())
		startOnce(t.Context(), q, 7, started)
		startOnce(impatient, q, 8, started)
		startOnce(t.Context(), q, 9, started)
		leave()
		l.with(time.Second, func() {
			if got := l.last; !slices.Equal(got.Tickets, []uint64{7, 9}) || !slices.Equal(got.WaitedMs, []uint64{3000, 1000}) {
				t.Errorf("it watches %v", got)
			}
			l.calls = 0
		})
		l.with(time.Hour, func() {
			if l.calls != 120 || len(started) > 0 {
				t.Errorf("%d calls and %d starts in an hour", l.calls, len(started))
			}
		})
		for _, ticket := range []uint64{9, 7} {
			if l.due <- ticket; <-started != ticket {
				t.Errorf("another start than %d was repeated", ticket)
			}
		}
	})
}

func TestStartsAskAgainIfNobodyTellsThem(t *testing.T) {
	for name, c := range map[string]struct {
		ticket uint64
		fails  error
		within time.Duration
	}{
		"an older coordinator": {0, nil, 0},
		"after a downgrade":    {1, connect.NewError(connect.CodeUnimplemented, context.Canceled), 0},
		"a long outage":        {1, problem.Connect(problem.New(connect.CodeUnavailable, problem.NotLeader, "", "no leader").Retry()), outageLimit},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				started, began := make(chan uint64, 1), time.Now()
				startOnce(t.Context(), &Queue{API: &leader{fails: c.fails}}, c.ticket, started)
				<-started
				if took := time.Since(began); took < c.within || took > c.within+time.Second {
					t.Errorf("it asked again after %s", took)
				}
			})
		})
	}
}

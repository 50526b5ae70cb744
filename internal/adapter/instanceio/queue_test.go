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

var errNoLeader = problem.Connect(problem.New(connect.CodeUnavailable, problem.NotLeader, "", "no leader").Retry())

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

func refusalWith(ticket uint64) error {
	refusal := problem.Limit("", "1 instance", "wait").Retry()
	refusal.Wait = &skerryv1.CapacityWait{Ticket: ticket}
	return refusal
}

// startOnce is refused once, with a ticket, and then sends that.
func startOnce(ctx context.Context, q *Queue, ticket uint64, started chan<- uint64) {
	refused := false
	go func() {
		_ = q.Do(ctx, func(error) { refused = true }, func() error {
			if !refused {
				return refusalWith(ticket)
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
		ticket   uint64
		fails    error
		from, to time.Duration
	}{
		"an older coordinator": {0, nil, 0, time.Second},
		"after a downgrade":    {1, connect.NewError(connect.CodeUnimplemented, context.Canceled), 0, time.Second},
		"a long outage":        {1, errNoLeader, outageLimit + repeatFor, 2*outageLimit + repeatFor},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				started, began := make(chan uint64, 1), time.Now()
				startOnce(t.Context(), &Queue{API: &leader{fails: c.fails}}, c.ticket, started)
				<-started
				if took := time.Since(began); took < c.from || took > c.to {
					t.Errorf("it asked again after %s", took)
				}
			})
		})
	}
}

// A start that reached the next leader before its watch would have lost its age.
func TestAStartReportsALongOutageAndThenAwaitsItsTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, attempts, reasons, done := &leader{due: make(chan uint64), fails: errNoLeader}, 0, make(chan error, 999), make(chan error)
		go func() {
			done <- (&Queue{API: l}).Do(t.Context(), func(err error) { reasons <- err }, func() error {
				if attempts++; attempts == 1 {
					return refusalWith(1)
				}
				return nil
			})
		}()
		l.with(outageLimit+time.Second, func() {
			if len(reasons) < 2 || !LacksCapacity(<-reasons) || !IsOutage(<-reasons) {
				t.Fatal("it has not reported the refusal and then the outage")
			}
		})
		l.with(20*time.Second, func() { l.fails = nil })
		select {
		case l.due <- 1:
		case <-done:
			t.Fatal("it did not await its turn")
		}
		if err := <-done; err != nil || attempts != 2 {
			t.Errorf("%d attempts: %v", attempts, err)
		}
	})
}

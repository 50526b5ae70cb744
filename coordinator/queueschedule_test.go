package coordinator

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/adapter/instanceio"
)

// queued are one agent's starts for a runner with one place, asked for as a listener does.
type queued struct {
	*schedule
	agent asker
	host  *host
	all   map[string]*queuedStart
}

// queuedStart belongs to its goroutine until the check. refused is when it was first told to wait.
type queuedStart struct{ asked, refused, lastCall time.Time }

func newQueued(s *schedule) workload {
	return &queued{schedule: s, host: s.add(newHost("line", 1)), agent: s.asker("eve"), all: map[string]*queuedStart{}}
}

func (w *queued) request(random *rand.Rand) func(context.Context) {
	req, own := namedStart(fmt.Sprint("queued", len(w.all))), &queuedStart{asked: time.Now()}
	req.Runner, w.all[req.GetIdempotencyKey()] = "line", own
	life := time.Duration(500+random.IntN(1500)) * time.Millisecond
	return func(ctx context.Context) {
		var id string
		waiting := func(err error) {
			if w.wantNoBlame(req, err); own.refused.IsZero() && instanceio.LacksCapacity(err) {
				own.refused = time.Now()
			}
		}
		err := w.agent.queue.Do(instanceio.WithPatience(ctx, patience), waiting, func() error {
			own.lastCall = time.Now()
			res, err := w.agent.StartInstance(ctx, connect.NewRequest(req))
			if err == nil {
				id = res.Msg.GetInstance().GetId()
			}
			return err
		})
		if err == nil {
			time.Sleep(life)
			w.host.EndInstance(id)
		}
	}
}

// check is the queue's order: of two starts that have waited, the one that waited before the other was asked for begins first.
func (w *queued) check() {
	var earlier []string
	for _, i := range w.host.StartedInstances() {
		key := i.GetIdempotencyKey()
		own := w.all[key]
		if own == nil || own.refused.IsZero() {
			continue
		}
		for _, other := range earlier {
			if w.all[other].asked.After(own.refused) && !w.mayHaveTakenAMissedOffer(w.all[other]) {
				w.t.Errorf("order: %s began before %s, which had waited since %s", other, key, own.refused.UTC().Format("04:05.000"))
			}
		}
		earlier = append(earlier, key)
	}
	if w.logf("%d of %d starts began after a wait", len(earlier), len(w.all)); len(earlier) < 2 {
		w.t.Error("the schedule has checked no order")
	}
}

// mayHaveTakenAMissedOffer reports whether a start began just as its client regained the leader. While the
// client was unreachable, the leader may have passed an older start's unused offer on to this one.
func (w *queued) mayHaveTakenAMissedOffer(s *queuedStart) bool {
	return slices.ContainsFunc(w.reconnections, func(at time.Time) bool {
		delay := s.lastCall.Sub(at)
		return delay >= 0 && delay < time.Second
	})
}

package pools

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/audit"
	"skerry.internal/coordinator/internal/auth"
	"skerry.internal/coordinator/internal/links"
	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/api/origin"
	"skerry.internal/internal/base/pause"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// maxInstanceWishes limits the different requests for pilots that one agent can have.
const maxInstanceWishes = 16

// holdings knows the instances and named images that end with a pilot.
type holdings interface {
	Ask(ctx context.Context, runner string) *raftlogv1.Holdings
	ReportLoss(ctx context.Context, runner, event string, lost *raftlogv1.Holdings)
}

// handover saves a pilot's instances and named volumes. The pilot stays while a method fails.
type handover interface {
	Save(ctx context.Context, pilot string, saveExecution func(ctx context.Context, from *links.Link, agent, id string) error) error
	MarkLost(ctx context.Context, pilot string, lost *raftlogv1.Holdings) error
}

// Pilots has those of some runners that are pilots and could run an instance, even if they are full,
// with the time that they have left, or 0.
func (s *Submitter) Pilots(ctx context.Context, h *skerryv1.Held, among []string) map[string]time.Duration {
	left := map[string]time.Duration{}
	s.queue.mu.Lock()
	defer s.queue.mu.Unlock()
	view, n := s.store.Read(), callerNeed(ctx, h)
	for _, name := range among {
		if m := s.fleet.accepting(view, name); m != nil && m.lacks(n) == "" {
			left[name] = m.Longest
		}
	}
	return left
}

// hasRoom reports whether a pilot that fits n takes instances. One that
// cannot run instances counts too, because a further pilot could not either. It needs mu.
func (f *fleet) hasRoom(n need) bool {
	view := f.store.Read()
	for name := range f.pilots {
		m, summary := f.accepting(view, name), f.links.Census(name).Report().GetSummary()
		if m != nil && m.lacks(n) == "" && !f.links.Census(name).Refuses() &&
			(summary == nil || summary.GetProblem() != "" || f.links.Census(name).Live()+summary.GetReserve() < summary.GetMax()) {
			return true
		}
	}
	return false
}

// SummonForInstance requests a pilot with capacity for an instance. waiting returns nil once one seems to have it.
// The request outlasts done unless it was served. start is the same in each call for one instance, or "".
func (s *Submitter) SummonForInstance(ctx context.Context, h *skerryv1.Held, start string) (waiting func() error, done func(served bool), _ error) {
	caller := auth.Caller(ctx)
	h.Agent, h.TokenId = caller.Subject, caller.TokenID
	key, err := proto.MarshalOptions{Deterministic: true}.Marshal(h)
	if err != nil || len(key) > maxNeed {
		return nil, nil, problem.Limit("spec.volumes", "20 KiB with the runner selector", "name fewer")
	}
	w, n, record := &wish{entry: entry{Held: h}, starts: map[string]time.Time{}}, callerNeed(ctx, h), func() {}
	s.queue.mu.update(func() {
		wishes := s.queue.instanceWishes
		if wishes[string(key)] != nil { // the caller repeats its call until a pilot is up
			record = audit.Unchanged(ctx)
		}
		w = cmp.Or(wishes[string(key)], w)
		wishes[string(key)], w.asked = w, time.Now()
		w.waiters++
		if start != "" && len(w.starts) < maxWaiting {
			w.starts[start] = w.asked
		}
		own := slices.DeleteFunc(slices.Collect(maps.Keys(wishes)), func(key string) bool { return wishes[key].GetAgent() != caller.Subject })
		if len(own) > maxInstanceWishes {
			delete(wishes, slices.MinFunc(own, func(a, b string) int { return wishes[a].asked.Compare(wishes[b].asked) }))
		}
	})
	done = func(served bool) {
		if served {
			record()
		}
		s.queue.mu.update(func() {
			w.waiters--
			if end := time.Now().Add(instanceWishLife(ctx)); end.After(w.expires) {
				w.expires = end
			}
			if served {
				delete(w.starts, start)
			}
			if served && w.waiters+len(w.starts) == 0 && s.queue.instanceWishes[string(key)] == w {
				delete(s.queue.instanceWishes, string(key))
			}
		})
	}
	return func() error { return s.instanceWait(w, n) }, done, nil
}

// instanceWishLife is short for a listener, which repeats its call for as long as its client waits.
func instanceWishLife(ctx context.Context) time.Duration {
	if via := origin.Of(ctx).Via; via == origin.Docker || via == origin.E2B {
		return 8 * time.Second
	}
	return wishLife
}

func (s *Submitter) instanceWait(w *wish, n need) error {
	s.queue.mu.Lock()
	defer s.queue.mu.Unlock()
	if s.fleet.hasRoom(n) {
		return nil
	}
	why := s.fleet.waitingFor(&w.entry)
	return problem.New(connect.CodeUnavailable, problem.WaitingForPilot, "repeat the call later", "the instance waits for %s", why.text).Retry().Because(why.reason.Cause())
}

// instanceClaims returns a claim on a new pilot for each instance that waits for one.
func (s *scheduler) instanceClaims() (claims []claim, wishes []*wish) {
	for _, key := range slices.Sorted(maps.Keys(s.queue.instanceWishes)) {
		w := s.queue.instanceWishes[key]
		n := s.needOf(&w.entry)
		switch room := s.fleet.hasRoom(n); {
		case w.waiters == 0 && time.Now().After(w.expires), !auth.Valid(s.view.Token(w.GetTokenId()), s.store.Now()), room && w.waiters == 0:
			delete(s.queue.instanceWishes, key)
		case !room:
			claims, wishes = append(claims, claim{need: n, fresh: true}), append(wishes, w)
		}
	}
	return claims, wishes
}

// hasInstances reports whether a pilot has live instances. l may be nil.
func hasInstances(l *links.Link) bool { return l != nil && l.Census.Live() > 0 }

// awaitsInstances reports whether a leaving pilot still has live instances. They continue
// until its cutoff, and are stopped if it has none. It needs mu.
func (c *lifecycle) awaitsInstances(ctx context.Context, pilot string, hasCutoff bool) bool {
	l := c.links.Get(pilot)
	if hasInstances(l) && !hasCutoff {
		c.jobs.start(ctx, "instances "+pilot, func() error {
			err := l.StopAllInstances(ctx, l.Census.Report(), ending.PilotEnded, "its pilot ends")
			pause.For(ctx, time.Second) // until the pilot's next report
			return err
		})
	}
	const reopenTime = 2 * time.Second // for a client that reads the files of one that has stopped
	return hasInstances(l) || hasCutoff && l != nil && l.Census.EndedSince(time.Now().Add(-reopenTime))
}

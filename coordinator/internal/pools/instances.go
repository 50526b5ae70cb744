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

// Pilots lists those of some runners that are pilots and could run an instance, even if they are full.
func (s *Submitter) Pilots(ctx context.Context, h *skerryv1.Held, among []string) (names []string) {
	s.queue.mu.Lock()
	defer s.queue.mu.Unlock()
	view, n := s.store.Read(), needOf(h, auth.Caller(ctx).Runners)
	for _, name := range among {
		if m := s.fleet.accepting(view, name); m != nil && m.lacks(n) == "" {
			names = append(names, name)
		}
	}
	return names
}

// hasRoom reports whether a pilot that fits n is below its limit of instances. One that
// cannot run instances counts too, because a further pilot could not either. It needs mu.
func (f *fleet) hasRoom(n need) bool {
	view := f.store.Read()
	for name := range f.pilots {
		m, summary := f.accepting(view, name), f.links.Census(name).Report().GetSummary()
		if m != nil && m.lacks(n) == "" && (summary == nil || summary.GetProblem() != "" || f.links.Census(name).Live()+summary.GetReserve() < summary.GetMax()) {
			return true
		}
	}
	return false
}

// SummonForInstance requests a pilot with capacity for an instance, and waits for it.
func (s *Submitter) SummonForInstance(ctx context.Context, h *skerryv1.Held, wait time.Duration) error {
	caller := auth.Caller(ctx)
	h.Agent, h.TokenId = caller.Subject, caller.TokenID
	key, err := proto.MarshalOptions{Deterministic: true}.Marshal(h)
	if err != nil || len(key) > maxNeed {
		return problem.Limit("spec.volumes", "20 KiB with the runner selector", "name fewer")
	}
	w, n, record := &wish{entry: entry{Held: h}}, needOf(h, caller.Runners), func() {}
	s.queue.mu.update(func() {
		wishes := s.queue.instanceWishes
		if wishes[string(key)] != nil { // the caller repeats its call until a pilot is up
			record = audit.Unchanged(ctx)
		}
		w = cmp.Or(wishes[string(key)], w)
		wishes[string(key)], w.asked = w, time.Now()
		own := slices.DeleteFunc(slices.Collect(maps.Keys(wishes)), func(key string) bool { return wishes[key].GetAgent() != caller.Subject })
		if len(own) > maxInstanceWishes {
			delete(wishes, slices.MinFunc(own, func(a, b string) int { return wishes[a].asked.Compare(wishes[b].asked) }))
		}
	})
	limit, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	if s.queue.mu.await(limit, func() bool { return s.fleet.hasRoom(n) }) {
		record()
		return nil
	}
	s.queue.mu.Lock()
	defer s.queue.mu.Unlock()
	return problem.New(connect.CodeUnavailable, problem.WaitingForPilot, "repeat the call later", "the instance waits for %s", s.fleet.waitingFor(&w.entry)).Retry()
}

// instanceClaims returns a claim on a new pilot for each instance that waits for one.
func (s *scheduler) instanceClaims() (claims []claim, wishes []*wish) {
	for _, key := range slices.Sorted(maps.Keys(s.queue.instanceWishes)) {
		w := s.queue.instanceWishes[key]
		n := s.needOf(&w.entry)
		if time.Since(w.asked) > wishLife || !auth.Valid(s.view.Token(w.GetTokenId()), s.store.Now()) || s.fleet.hasRoom(n) {
			delete(s.queue.instanceWishes, key)
			continue
		}
		claims, wishes = append(claims, claim{need: n, fresh: true}), append(wishes, w)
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
			err := l.StopAllInstances(ctx, l.Census.Report(), "its pilot ends")
			pause.For(ctx, time.Second) // until the pilot's next report
			return err
		})
	}
	const reopenTime = 2 * time.Second // for a client that reads the files of one that has stopped
	return hasInstances(l) || hasCutoff && l != nil && l.Census.EndedSince(time.Now().Add(-reopenTime))
}

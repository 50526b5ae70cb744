package pools

import (
	"context"
	"slices"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/base/pause"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// starts is the queue of instances.
type starts interface {
	// Demand passes each request for a pilot, with the number of starts that still wait for it.
	Demand(each func(need *skerryv1.Held, waiting int))
	// Refuses reports whether a runner has recently had no capacity for a start.
	Refuses(runner string) bool
}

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
		if m != nil && m.lacks(n) == "" && !f.starts.Refuses(name) &&
			(summary == nil || summary.GetProblem() != "" || f.links.Census(name).Live()+summary.GetReserve() < summary.GetMax()) {
			return true
		}
	}
	return false
}

// InstanceWait says why no pilot has capacity for an instance. It returns nil if one seems to.
func (s *Submitter) InstanceWait(ctx context.Context, h *skerryv1.Held) error {
	if proto.Size(h) > maxNeed {
		return problem.Limit("spec.volumes", "20 KiB with the runner selector", "name fewer")
	}
	s.queue.mu.Lock()
	defer s.queue.mu.Unlock()
	if s.fleet.hasRoom(callerNeed(ctx, h)) {
		return nil
	}
	why := s.fleet.waitingFor(&entry{Held: h, pool: s.queue.instancePools[demandKey(h)]})
	return problem.New(connect.CodeUnavailable, problem.WaitingForPilot, "repeat the call later", "the instance waits for %s", why.text).Retry().Because(why.reason.Cause())
}

func demandKey(h *skerryv1.Held) string {
	key, _ := proto.MarshalOptions{Deterministic: true}.Marshal(h) // its texts were valid in a request
	return string(key)
}

// demand is a request of waiting instances for a pilot.
type demand struct {
	key     string
	waiting int
}

// instanceClaims returns a claim on a new pilot for each request that no pilot has room for.
func (s *poolRound) instanceClaims() (claims []claim, demands []demand) {
	s.fleet.starts.Demand(func(h *skerryv1.Held, waiting int) {
		key := demandKey(h)
		if at := slices.IndexFunc(demands, func(d demand) bool { return d.key == key }); at >= 0 {
			demands[at].waiting += waiting
		} else if n := s.needOf(&entry{Held: h}); auth.Valid(s.view.Token(h.GetTokenId()), s.store.Now()) && !s.fleet.hasRoom(n) {
			claims, demands = append(claims, claim{need: n, fresh: true}), append(demands, demand{key, waiting})
		}
	})
	return claims, demands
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

package instances

import (
	"context"
	"time"

	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/internal/api/ending"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// maxReplacements limits the failed instances that one call replaces.
	maxReplacements = 2
	discardTimeout  = 15 * time.Second
)

// startReplacing starts an instance, and again if that fails for a reason of its runner. failed is the
// instance that the request's key has already started, or nil.
func (s *Starter) startReplacing(ctx context.Context, req *skerryv1.StartInstanceRequest, q *search, failed *skerryv1.Instance) (*skerryv1.Instance, error) {
	for {
		if failed != nil {
			if len(q.failed) == maxReplacements || !s.discard(ctx, failed) {
				return failed, nil
			}
			q.failed = append(q.failed, failed.GetRunner())
		}
		attempt := *q
		instance, err := s.startWithAffinity(ctx, req, &attempt)
		if !ending.Replaceable(instance) {
			return instance, err
		}
		failed = instance
	}
}

// discard reports whether a failed instance is durably deleted. Otherwise its runner could repeat
// the start after a restart, so no other may (I3).
func (s *Starter) discard(ctx context.Context, failed *skerryv1.Instance) bool {
	to, err := s.Router.Reach(failed.GetAgent(), failed.GetRunner(), "runner")
	if err != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, discardTimeout)
	defer cancel()
	_, err = routing.Forward(ctx, to, &skerryv1.DeleteInstanceRequest{InstanceId: failed.GetId()}, to.Link.Instances.DeleteInstance, routing.Repeatable)
	if err != nil {
		return false
	}
	s.Replaced(failed)
	s.newKeys.begin(agentKey{failed.GetAgent(), failed.GetIdempotencyKey()}, s.Scheduler.Turns.LeadershipLost())
	s.doubts.put(agentKey{failed.GetAgent(), failed.GetIdempotencyKey()}, "", 0)
	return true
}

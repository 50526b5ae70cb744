package replication

import (
	"context"
	"fmt"
	"slices"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/internal/base/retry"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	repairsAtOnce = 8
	// A runner that had no good copy is asked again after a pause that doubles between these.
	minRepairPause, maxRepairPause = 10 * time.Second, 10 * time.Minute
	// surveyTimeout limits a wait for a runner to examine its store.
	surveyTimeout = 10 * time.Minute
	offerTimeout  = time.Minute
)

// repair is the progress on one report of a runner. One job at a time uses it.
type repair struct {
	revision uint64
	asked    map[*links.Link]bool
	failures int
	again    time.Time // when asked is forgotten
}

// RepairDamage is a leader's task: it has runners fetch their damaged objects from any
// runner that has them.
func (s *Replicator) RepairDamage(ctx context.Context) {
	pool, repairs := &task.Pool{Size: repairsAtOnce, Retry: minRepairPause}, map[*links.Link]*repair{}
	defer s.Metrics.DamagedRunners(0) // the next leader reports them
	defer s.Damage.Retain(func(string) bool { return false })
	defer pool.Wait()
	task.Every(ctx, time.Second, func() {
		view, active := s.Store.Read(), map[*links.Link]*repair{}
		s.Damage.Retain(func(runner string) bool { return view.Runner(runner) != nil })
		s.Metrics.DamagedRunners(len(s.Damage.Copies()))
		for _, l := range s.Links.All() {
			if l.Inventory().DamageRevision == 0 && s.Damage.Revision(l.Name) == 0 {
				continue
			}
			r := repairs[l]
			if r == nil {
				r = &repair{}
			}
			active[l] = r
			pool.Go(l.Name, func() error {
				err := s.repairRunner(ctx, l, r)
				if err != nil && ctx.Err() == nil {
					s.Logger.WarnContext(ctx, "damage not examined", "runner", l.Name, "error", err)
				}
				return err
			})
		}
		repairs = active
	})
}

// repairRunner asks the runners that were not asked lately, and starts over after each
// success: a repaired directory can reveal more damage.
func (s *Replicator) repairRunner(ctx context.Context, l *links.Link, r *repair) error {
	if time.Now().After(r.again) {
		r.asked = map[*links.Link]bool{}
	}
	if r.revision == l.Inventory().DamageRevision && r.revision == s.Damage.Revision(l.Name) && r.asked[l] && len(s.sources(l, r, nil)) == 0 {
		return nil
	}
	for {
		ask, cancel := context.WithTimeout(ctx, surveyTimeout)
		report, err := s.Damage.Refresh(ask, l)
		cancel()
		if err != nil || report.GetRevision() == 0 {
			return err
		}
		if report.GetRevision() != r.revision {
			*r = repair{revision: report.GetRevision(), asked: map[*links.Link]bool{}}
		}
		repaired, stuck := s.fetchFromAny(ctx, l, r, report)
		if repaired {
			continue
		}
		if !r.asked[l] && ctx.Err() == nil {
			r.asked[l] = true
			r.failures++
			delay := retry.Backoff{First: minRepairPause, Max: maxRepairPause}.Delay(r.failures)
			r.again = time.Now().Add(delay)
			s.Logger.ErrorContext(ctx, "damage not repaired", "runner", l.Name, "objects", report.GetTotalObjects(), "cause", stuck, "retry_in", delay)
			s.Damage.SetStuck(l.Name, r.revision, stuck)
		}
		return ctx.Err()
	}
}

// sources lists the runners to ask, first those that should have the same copies.
func (s *Replicator) sources(to *links.Link, r *repair, copies []*skerryv1.DamagedCopy) []*links.Link {
	view, likely := s.Store.Read(), map[string]bool{}
	for _, c := range copies {
		ws := view.Workspace(c.GetId())
		for _, name := range append([]string{ws.GetRunner(), ws.GetReplica().GetRunner()}, view.ArtifactVersion(c.GetId()).GetCopies()...) {
			likely[name] = true
		}
	}
	var first, rest []*links.Link
	for _, l := range s.Links.All() {
		switch {
		case l == to || r.asked[l]:
		case likely[l.Name]:
			first = append(first, l)
		default:
			rest = append(rest, l)
		}
	}
	return slices.Concat(first, rest)
}

// fetchFromAny stops at the first runner that supplies an object. Otherwise it says why none did.
func (s *Replicator) fetchFromAny(ctx context.Context, to *links.Link, r *repair, report *skerryv1.ListDamageResponse) (repaired bool, stuck string) {
	stuck = "no connected runner has a good copy"
	for _, from := range s.sources(to, r, report.GetCopies()) {
		r.asked[from] = true
		n, err := s.fetchObjects(ctx, from, to, report.GetObjects())
		if err == nil && n == 0 || connect.CodeOf(err) == connect.CodeUnimplemented {
			n, err = s.replicateAgain(ctx, from, to, report.GetCopies())
		}
		if err != nil {
			stuck = fmt.Sprintf("the repair from runner %q failed: %s", from.Name, cause(err))
		} else if n > 0 {
			s.Logger.InfoContext(ctx, "damage repaired", "runner", to.Name, "source", from.Name, "count", n)
			return true, ""
		}
	}
	return false, stuck
}

func (s *Replicator) fetchObjects(ctx context.Context, from, to *links.Link, wanted []*skerryv1.StoredObject) (fetched int, err error) {
	ask, cancel := context.WithTimeout(ctx, offerTimeout)
	defer cancel()
	offer, err := from.Repair.OfferObjects(ask, connect.NewRequest(&skerryv1.OfferObjectsRequest{Objects: wanted}))
	if err != nil {
		return 0, err
	}
	// A source must not be able to put anything else into another runner's store.
	kinds := map[string]uint32{}
	for _, o := range wanted {
		kinds[o.GetDigest()] = o.GetKind()
	}
	offered := slices.DeleteFunc(offer.Msg.GetObjects(), func(o *skerryv1.StoredObject) bool { return kinds[o.GetDigest()] != o.GetKind() })
	if len(offered) == 0 {
		return 0, nil
	}
	grant, err := s.Grants.SignGrant(offer.Msg.GetRoot(), from.Name, to.Name)
	if err != nil {
		return 0, err
	}
	ctx, cancel = context.WithTimeout(ctx, time.Hour) // the life of the grant
	defer cancel()
	_, err = to.Repair.FetchObjects(ctx, connect.NewRequest(&skerryv1.FetchObjectsRequest{Objects: offered,
		Source: &skerryv1.PullSource{Runner: from.Name, Peer: offer.Msg.GetPeer(), Grant: grant}}))
	return len(offered), err
}

// replicateAgain repairs replicas from a runner that cannot offer their objects: it is too
// old for that, or they are parts of a bundle, which only the replica keeps.
func (s *Replicator) replicateAgain(ctx context.Context, from, to *links.Link, copies []*skerryv1.DamagedCopy) (copied int, err error) {
	done := map[string]bool{}
	for _, c := range copies {
		ws := s.Store.Read().Workspace(c.GetId())
		if c.GetKind() != skerryv1.CopyReplica || ws.GetRunner() != from.Name || ws.GetReplica().GetRunner() != to.Name || ws.GetRestore() != nil || done[ws.GetId()] {
			continue
		}
		done[ws.GetId()] = true
		if failure := s.replicateTo(ctx, ws, to.Name, true); failure != nil {
			err = failure
		} else {
			copied++
		}
	}
	if copied > 0 {
		ask, cancel := context.WithTimeout(ctx, surveyTimeout)
		defer cancel()
		_, err = to.Repair.ListDamage(ask, connect.NewRequest(&skerryv1.ListDamageRequest{Survey: true}))
	}
	return copied, err
}

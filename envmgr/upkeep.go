package envmgr

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"
)

// collectEvery is how often what nothing uses any more is looked for; the end of
// each change does too.
const collectEvery = 10 * time.Minute

func (s *Service) keepCollecting() {
	tick := time.NewTicker(collectEvery)
	defer tick.Stop()
	for {
		select {
		case <-s.ctx.Done():
			return
		case <-tick.C:
		}
		if err := s.Collect(s.ctx); err != nil && s.ctx.Err() == nil {
			s.log.Warn("revisions of environments not collected", "err", err)
		}
	}
}

// Recover takes up the changes that had not ended, and forgets what a crash left
// of others.
func (s *Service) Recover(ctx context.Context) error {
	if !s.callers.Enter() {
		return errClosed()
	}
	defer s.callers.Leave()
	open, err := s.records.Building(ctx)
	if err != nil {
		return fmt.Errorf("recover environments: %w", err)
	}
	for _, rev := range open {
		start, err := s.enqueue(rev, true)
		if err != nil {
			return err
		}
		start(true)
	}
	s.changed(ctx)
	s.wg.Go(s.keepCollecting)
	return s.Collect(ctx)
}

// Collect removes what no environment needs: revisions beyond those to keep, what
// failed changes left, and the directories of revisions that are no head. What
// executions use stays until a later call.
func (s *Service) Collect(ctx context.Context) error {
	kept, err := s.prefixes.List(ctx) // first: what comes later is on record, and new
	if err != nil {
		return fmt.Errorf("collect revisions: %w", err)
	}
	keep, err := s.trim(ctx)
	if err != nil {
		return fmt.Errorf("collect revisions: %w", err)
	}
	var errs []error
	for _, id := range kept {
		switch rev, known := keep[id]; {
		case !known:
			errs = append(errs, s.prefixes.Remove(ctx, id))
		case rev != nil:
			if env, err := s.records.Environment(ctx, rev.Environment); err == nil && env.Head == id {
				continue // it was gone back to meanwhile
			}
			errs = append(errs, s.prefixes.Hide(ctx, *rev))
		}
	}
	return errors.Join(errs...)
}

// trim forgets the records of revisions beyond those to keep, and gives all
// whose content is needed: with the revision if its directory is not.
func (s *Service) trim(ctx context.Context) (map[string]*Revision, error) {
	s.edit.Lock()
	defer s.edit.Unlock()
	all, err := s.records.Environments(ctx)
	if err != nil {
		return nil, err
	}
	building, err := s.records.Building(ctx)
	if err != nil {
		return nil, err
	}
	needed, err := s.awaitedRevisions(ctx)
	if err != nil {
		return nil, err
	}
	wheels := map[string]bool{}
	for _, r := range building {
		needed[r.ID], needed[r.Parent] = true, true
		for c := &r.Change; c != nil; c = c.Pip {
			for _, w := range c.Wheels {
				wheels[w.SHA256] = true
			}
		}
	}
	toKeep, err := s.revisionsToKeep(ctx)
	if err != nil {
		return nil, err
	}
	keep := map[string]*Revision{}
	var drop []string
	for _, e := range all {
		revs, err := s.records.Revisions(ctx, e.ID)
		if err != nil {
			return nil, err
		}
		drop = append(drop, sortRevisions(e, revs, toKeep(e), needed, keep)...)
	}
	if s.cfg.Kept != nil {
		err = s.cfg.Kept(wheels)
	}
	if len(drop) > 0 {
		err = errors.Join(err, s.records.DeleteRevisions(ctx, drop))
	}
	return keep, err
}

func (s *Service) awaitedRevisions(ctx context.Context) (map[string]bool, error) {
	if s.cfg.Awaited == nil {
		return map[string]bool{}, nil
	}
	return s.cfg.Awaited(ctx)
}

// revisionsToKeep returns how many revisions an environment keeps beside its head and pinned ones.
func (s *Service) revisionsToKeep(ctx context.Context) (toKeep func(Environment) int, err error) {
	var others map[string]int
	if s.cfg.KeepRevisionsOf != nil {
		others, err = s.cfg.KeepRevisionsOf(ctx)
	}
	return func(e Environment) int {
		if e.Branch != "" { // it gets no new revisions, and may have the only copy of some
			return math.MaxInt
		}
		if n, found := others[e.Agent]; found && !e.Shared {
			return n
		}
		return s.cfg.KeepRevisions
	}, err
}

// sortRevisions adds the revisions of an environment to those to keep, and gives the ids
// of the others. needed are used by changes under way.
func sortRevisions(e Environment, revs []Revision, most int, needed map[string]bool, keep map[string]*Revision) (drop []string) {
	old := 0
	for i, r := range slices.Backward(revs) {
		switch {
		case r.ID == e.Head || needed[r.ID]:
			keep[r.ID] = nil
		case !r.Pinned && old >= most:
			drop = append(drop, r.ID)
		default:
			if !r.Pinned {
				old++
			}
			if r.State == Ready {
				keep[r.ID] = &revs[i]
			}
		}
	}
	return drop
}

// Rollback makes an older revision the head again.
func (s *Service) Rollback(ctx context.Context, c Caller, environment, revision string) (Environment, error) {
	if _, err := s.owned(ctx, c, environment); err != nil {
		return Environment{}, err
	}
	s.edit.Lock()
	defer s.edit.Unlock()
	if s.changing(environment) {
		return Environment{}, underWay()
	}
	rev, err := s.records.Revision(ctx, revision)
	if err != nil {
		return Environment{}, err
	}
	if rev.Environment != environment {
		return Environment{}, noRevision()
	}
	if rev.State != Ready {
		return Environment{}, Refuse(NotReady, "revisionId", "choose one that is ready, see skerry env history", "the revision is %s", rev.State)
	}
	env, err := s.records.Environment(ctx, environment)
	if err != nil || env.Head == revision {
		return env, err
	}
	if err := s.prefixes.Show(ctx, rev); err != nil {
		return env, err
	}
	s.moveHead(&env, rev, OpRollback)
	if err := s.records.Save(context.WithoutCancel(ctx), &env); err != nil {
		return env, err
	}
	s.changed(context.WithoutCancel(ctx))
	return env, s.prefixes.Show(context.WithoutCancel(ctx), rev) // Collect may have hidden it before it became the head
}

func underWay() *Error {
	return Refuse(NotReady, "environmentId", "wait for it, or cancel it", "a change of this environment is in progress")
}

// Delete forgets an environment. Executions that use it go on.
func (s *Service) Delete(ctx context.Context, c Caller, environment string) error {
	if _, err := s.owned(ctx, c, environment); err != nil {
		return err
	}
	if err := s.forget(ctx, environment); err != nil {
		return err
	}
	s.changed(context.WithoutCancel(ctx))
	if err := s.Collect(ctx); err != nil {
		s.log.Warn("a deleted environment's files not removed; the next collection does", "environment", environment, "err", err)
	}
	return nil
}

func (s *Service) forget(ctx context.Context, environment string) error {
	s.edit.Lock()
	defer s.edit.Unlock()
	if s.changing(environment) {
		return underWay()
	}
	return s.records.Delete(ctx, environment)
}

// maxPinned bounds the pinned revisions of one environment.
const maxPinned = 100

// Pin keeps a revision from being removed, or no longer.
func (s *Service) Pin(ctx context.Context, c Caller, revision string, pinned bool) (Revision, error) {
	e, _, err := s.Revision(ctx, c, revision)
	if err == nil {
		_, err = s.owned(ctx, c, e.ID)
	}
	if err != nil {
		return Revision{}, err
	}
	s.edit.Lock()
	defer s.edit.Unlock()
	all, err := s.records.Revisions(ctx, e.ID)
	if err != nil {
		return Revision{}, err
	}
	n := 0
	var found *Revision
	for i, r := range all {
		if r.Pinned {
			n++
		}
		if r.ID == revision {
			found = &all[i]
		}
	}
	switch {
	case found == nil:
		return Revision{}, noRevision()
	case found.State != Ready:
		return Revision{}, Refuse(NotReady, "revisionId", "choose one that is ready", "the revision is %s", found.State)
	case pinned && !found.Pinned && n >= maxPinned:
		return Revision{}, limit("revisionId", fmt.Sprintf("%d pinned revisions", maxPinned), "unpin one")
	}
	found.Pinned = pinned
	return *found, s.records.Save(context.WithoutCancel(ctx), nil, found)
}

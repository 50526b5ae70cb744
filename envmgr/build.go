package envmgr

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"skerry.internal/internal/base/retry"
)

// begin makes the change durable and starts it. env without an id is new.
func (s *Service) begin(ctx context.Context, env Environment, rev Revision) (Environment, Revision, error) {
	s.edit.Lock()
	defer s.edit.Unlock()
	if !s.callers.Enter() {
		return env, rev, errClosed()
	}
	defer s.callers.Leave()
	now := s.cfg.Now()
	if env.ID == "" {
		env.ID, env.Created = s.cfg.NewID("env"), now
	} else {
		var err error
		if env, err = s.records.Environment(ctx, env.ID); err != nil {
			return env, rev, err
		}
	}
	env.Revisions++
	rev.ID, rev.Environment, rev.Agent, rev.Number = s.cfg.NewID("rev"), env.ID, env.Agent, env.Revisions
	rev.State, rev.Accepted, rev.Shared = Building, now, env.Shared
	start, err := s.enqueue(rev, false)
	if err != nil {
		return env, rev, err
	}
	if err := s.records.Save(context.WithoutCancel(ctx), &env, &rev); err != nil {
		start(false)
		return env, rev, err
	}
	s.cfg.Step("change accepted")
	start(true)
	return env, rev, nil
}

// enqueue takes a place in the environment's lane; again, also over the bound,
// for what was accepted before. start begins the change, or gives the place back.
// The caller stays in s.callers until it has called start.
func (s *Service) enqueue(rev Revision, again bool) (start func(bool), err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := s.lanes[rev.Environment]
	if l == nil {
		l = &lane{last: make(chan struct{})}
		close(l.last)
		s.lanes[rev.Environment] = l
	}
	if l.count > s.cfg.MaxQueue && !again {
		return nil, limit("environmentId", fmt.Sprintf("%d changes that wait for one environment (environments.queue)", s.cfg.MaxQueue), "wait for some to end, or cancel them")
	}
	l.count++
	before, passed := l.last, make(chan struct{})
	l.last = passed
	ctx, cancel := context.WithCancelCause(s.ctx)
	b := &build{done: make(chan struct{}), cancel: cancel}
	s.builds[rev.ID] = b
	return func(accepted bool) {
		s.wg.Go(func() {
			ended := accepted && s.run(ctx, rev, before)
			s.leave(rev, b, l)
			select { // who was cancelled early lets nobody overtake
			case <-before:
			case <-s.ctx.Done():
			}
			close(passed)
			if ended {
				s.tidy()
			}
		})
	}, nil
}

func (s *Service) leave(rev Revision, b *build, l *lane) {
	s.mu.Lock()
	defer s.mu.Unlock()
	b.cancel(nil)
	delete(s.builds, rev.ID)
	if l.count--; l.count == 0 {
		delete(s.lanes, rev.Environment)
	}
	close(b.done)
}

// changing tells whether a change of the environment is under way.
func (s *Service) changing(environment string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lanes[environment] != nil
}

// run takes a change from its place in the lane to its end. It leaves it to a
// later Recover when the service closes. The next change must not start before this
// one's end is recorded: both would build on the same head, and one would be lost.
func (s *Service) run(ctx context.Context, rev Revision, before <-chan struct{}) (ended bool) {
	select {
	case <-before:
	case <-ctx.Done():
	}
	if s.ctx.Err() != nil { // ctx may not have ended yet, although the previous change's has
		return false
	}
	err := context.Cause(ctx)
	if err == nil {
		err = s.build(ctx, &rev)
	}
	if s.ctx.Err() != nil && err != nil {
		return false
	}
	var final Revision
	delays := retry.Backoff{First: 100 * time.Millisecond, Max: 10 * time.Second}
	unrecorded := delays.Do(s.ctx, retry.Forever, storageError, func() (saveErr error) {
		if final, saveErr = s.finish(rev, err); saveErr != nil {
			s.log.Error("end of a change not recorded", "environment", rev.Environment, "revision", rev.ID, "err", saveErr)
		}
		return saveErr
	})
	if unrecorded != nil {
		return false
	}
	if s.cfg.Ended != nil {
		s.cfg.Ended(final)
	}
	return true
}

// storageError is false for a refusal, such as a missing environment, which no retry changes.
func storageError(err error) bool {
	var refused *Error
	return !errors.As(err, &refused)
}

// tidy collects after a change, for which nobody waits.
func (s *Service) tidy() {
	if err := s.Collect(s.ctx); err != nil && s.ctx.Err() == nil {
		s.log.Warn("old revisions not removed; the next collection does", "err", err)
	}
}

// failure is an error of build that says how the revision ends.
type failure struct {
	state State
	Failure
}

func (f *failure) Error() string { return f.Detail }

func fail(step string, reason Reason, remedy, format string, args ...any) error {
	return &failure{Failed, Failure{Step: step, Reason: reason, Detail: fmt.Sprintf(format, args...), Remedy: remedy}}
}

// build makes the revision's prefix and commits it. Each part does nothing when
// it was done before a restart, so that it is simply gone through again.
func (s *Service) build(ctx context.Context, rev *Revision) error {
	env, err := s.records.Environment(ctx, rev.Environment)
	if err != nil {
		return err
	}
	parent, err := s.place(ctx, env, rev)
	if err != nil {
		return err
	}
	err = s.fill(ctx, env, rev, parent)
	if err == nil {
		err = rev.activate(env)
	}
	if err != nil {
		if sharing, ok := s.prefixes.(SharingPrefixes); ok && s.ctx.Err() == nil {
			sharing.Abandon(s.ctx, *rev)
		}
		return err
	}
	made, err := s.prefixes.Commit(ctx, *rev)
	if err != nil {
		return err
	}
	s.cfg.Step("prefix committed")
	rev.Digest, rev.Files, rev.Bytes = made.Digest, made.Files, made.Bytes
	return nil
}

// fill gives the prefix its content, and rev the facts about that.
func (s *Service) fill(ctx context.Context, env Environment, rev *Revision, parent *Revision) error {
	if err := rev.declareVariables(parent); err != nil {
		return err
	}
	switch same, err := s.builtBefore(ctx, *rev); {
	case err != nil:
		return err
	case same != nil:
		rev.Specs, rev.Packages, rev.Tools, rev.Platform, rev.Variables = rev.Change.Lock.specs(), same.Packages, same.Tools, same.Platform, same.Variables
		rev.Channels = rev.Change.Sources.Channels
		return s.prepare(ctx, *rev, same.Digest, nil)
	}
	tree, err := s.fetch(ctx, rev, parent)
	if err == nil {
		err = s.inherit(ctx, env, rev, parent)
	}
	if err != nil {
		return err
	}
	steps, err := s.plan(ctx, env, *rev, parent)
	if err != nil {
		return err
	}
	if err := s.prepare(ctx, *rev, tree, steps); err != nil {
		return err
	}
	s.cfg.Step("prefix prepared")
	if err := s.steps(ctx, rev, parent, steps); err != nil {
		return err
	}
	return asShipped(*rev)
}

// prepare copies the tree only if one of the steps writes to it.
func (s *Service) prepare(ctx context.Context, rev Revision, tree string, steps []Step) error {
	if sharing, ok := s.prefixes.(SharingPrefixes); ok && tree != "" && !slices.ContainsFunc(steps, func(step Step) bool { return step.WritesPrefix }) {
		return sharing.Share(ctx, rev, tree)
	}
	return s.prefixes.Prepare(ctx, rev, tree)
}

// place decides what the change goes on from, once: the head at its turn.
func (s *Service) place(ctx context.Context, env Environment, rev *Revision) (*Revision, error) {
	if rev.Started.IsZero() {
		if rev.Parent == "" {
			rev.Parent = env.Head
		}
		rev.Started = s.cfg.Now()
		if err := s.records.Save(ctx, nil, rev); err != nil {
			return nil, err
		}
	}
	if rev.Parent == "" || rev.Operation == OpRebuild || rev.Operation == OpShip {
		if rev.Operation == OpInstall || rev.Operation == OpUninstall {
			return nil, fail("", NotReady, "create the environment again", "the environment has no revision that is ready")
		}
		return nil, nil //nolint:nilnil // from nothing
	}
	_, parent, err := s.Await(ctx, Caller{Admin: true}, rev.Parent, math.MaxInt64) // a base may still be building
	if err == nil && parent.State != Ready {
		why := cmp.Or(parent.Failure, &Failure{Detail: "its build was interrupted", Remedy: "repeat the call"})
		err = fail("", NotReady, why.Remedy, "the base was not built: %s", why.Detail)
	}
	return &parent, err
}

// finish records how the change ended. A ready revision becomes the head in the
// same step.
func (s *Service) finish(rev Revision, err error) (Revision, error) {
	s.edit.Lock()
	defer s.edit.Unlock()
	ctx := context.WithoutCancel(s.ctx)
	rev.Ended, rev.StepSettings = s.cfg.Now(), ""
	if rev.Change.Ship != nil {
		done := *rev.Change.Ship
		done.Source, done.Packages = nil, nil // a right to read, and what the revision has itself
		rev.Change.Ship = &done
	}
	if err != nil {
		rev.State, rev.Failure = ending(err)
		s.log.Warn("environment not changed", "environment", rev.Environment, "revision", rev.ID, "reason", rev.Failure.Reason, "err", err)
		return rev, s.records.Save(ctx, nil, &rev)
	}
	env, err := s.records.Environment(ctx, rev.Environment)
	if err != nil {
		return rev, err
	}
	rev.State = Ready
	s.moveHead(&env, rev, rev.Operation)
	if err := s.records.Save(ctx, &env, &rev); err != nil {
		return rev, err
	}
	s.cfg.Step("head switched")
	s.log.Info("environment changed", "environment", env.ID, "revision", rev.ID, "operation", rev.Operation)
	s.changed(context.WithoutCancel(ctx))
	return rev, nil
}

func (s *Service) moveHead(env *Environment, rev Revision, op Operation) {
	env.Head = rev.ID
	env.Moves = append(env.Moves, Move{Time: s.cfg.Now(), Revision: rev.ID, Operation: op})
	if over := len(env.Moves) - maxMoves; over > 0 {
		env.Moves = slices.Delete(env.Moves, 0, over)
	}
}

// ending says how a change ends by its error.
func ending(err error) (State, *Failure) {
	var f *failure
	var refused *Error
	switch {
	case errors.As(err, &f):
		return f.state, &f.Failure
	case errors.Is(err, ErrCancel):
		return Cancelled, &Failure{Reason: WasCancelled, Detail: "cancelled"}
	case errors.As(err, &refused):
		return Failed, &Failure{Reason: refused.Reason, Detail: refused.Error(), Remedy: refused.Remedy}
	}
	return Failed, &Failure{Reason: StepFailed, Detail: "the runner could not do it; its log says why", Remedy: "ask the runner's admin"}
}

package imagebuild

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// cacheMounts is what one build knows of its cache mounts. The zero value is ready.
type cacheMounts struct {
	// held is keyed by Mount.cacheKey.
	held map[string]*heldCache
	// steps are the finished steps that have a cache mount, in order.
	steps []cacheStep
	// cleared are the volumes that NoCache has emptied.
	cleared []string
}

// cacheStep is a step with cache mounts, and all that is needed to run it again.
type cacheStep struct {
	step
	// name is that of its cached result.
	name string
	// from is the stage before the step.
	from *Stage
	// cached is set if this build has taken the step's result from the cache.
	cached bool
}

// cacheKey identifies a cache mount's directory within a build.
func (m Mount) cacheKey() string { return cacheName(m.Cache, m.Content.Key) }

func (t step) caches() []Mount {
	return slices.DeleteFunc(slices.Clone(t.mounts), func(m Mount) bool { return m.Cache == "" })
}

func (t step) writesTo(key string) bool {
	return slices.ContainsFunc(t.caches(), func(m Mount) bool { return !m.ReadOnly && m.cacheKey() == key })
}

// runWithCaches runs a step on the runner that has its cache mounts. If that runner has left, it tries once on another.
func (b *Builder) runWithCaches(ctx context.Context, t cacheStep) (*skerryv1.Image, error) {
	runner, err := b.runnerOfCaches(ctx, t)
	if err != nil {
		return nil, err
	}
	image, err := b.runAfterEarlier(ctx, runner, t, b.caches.steps)
	if !hasLeft(err) || ctx.Err() != nil {
		return image, explainPinned(runner, err)
	}
	b.releaseCaches(ctx, func(c *heldCache) bool { return c.runner == runner })
	other, elsewhere := b.chooseRunner(ctx, t.from)
	if elsewhere != nil {
		return nil, fmt.Errorf("runner %s has the build's cache mounts, and cannot continue: %w", runner, err)
	}
	return b.runAfterEarlier(ctx, other, t, b.caches.steps)
}

// hasLeft reports whether a step has failed because its runner takes no more work.
func hasLeft(err error) bool {
	switch problem.Of(err).GetReason() {
	case problem.RunnerDraining, problem.RunnerCordoned, problem.RunnerUnreachable, problem.AllocationEnded, problem.PilotLost:
		return true
	case problem.NoRunner:
		return connect.CodeOf(err) == connect.CodeNotFound
	}
	return false
}

// explainPinned covers a stage of another architecture, which another runner could have run.
func explainPinned(runner string, err error) error {
	if p := problem.Of(err); p.GetReason() != problem.NoRunner || p.GetRetryable() { // a retryable one is an outage
		return err
	}
	return fmt.Errorf("the step must run on runner %s, which has its cache mount, unless the mount gets another id: %w", runner, err)
}

// runnerOfCaches returns the runner that has one of a step's cache mounts, or else chooses one.
func (b *Builder) runnerOfCaches(ctx context.Context, t cacheStep) (runner string, _ error) {
	b.releaseCaches(ctx, func(c *heldCache) bool { return !b.isHeld(ctx, c) })
	for _, m := range t.caches() {
		if c := b.caches.held[m.cacheKey()]; c != nil {
			return c.runner, nil
		}
	}
	return b.chooseRunner(ctx, t.from)
}

// chooseRunner returns the runner on which the cluster starts a member of a group with the stage's image.
func (b *Builder) chooseRunner(ctx context.Context, s *Stage) (runner string, err error) {
	spec := &skerryv1.InstanceSpec{Image: s.image.Id, Network: skerryv1.NetworkNone, Group: newGroup()}
	err = b.inMachine(ctx, spec, func(m machine) error {
		runner = m.runner
		return nil
	})
	return runner, err
}

// runAfterEarlier runs a step on a runner. It first runs those of the earlier steps again whose files
// its cache mounts lack there. Their images are not used.
func (b *Builder) runAfterEarlier(ctx context.Context, runner string, t cacheStep, earlier []cacheStep) (*skerryv1.Image, error) {
	for _, m := range t.caches() {
		if err := b.holdCache(ctx, runner, t.from, m); err != nil {
			return nil, fmt.Errorf("mount %s: %w", m.Target, err)
		}
	}
	for i, e := range earlier {
		lacks, err := b.lacksFilesOf(ctx, t, e)
		if err == nil && lacks {
			err = b.runAgain(ctx, runner, e, earlier[:i])
		}
		if err != nil {
			return nil, fmt.Errorf("fill the cache mount again: %w", err)
		}
	}
	t.runner = runner
	image, err := t.from.execute(ctx, t.step)
	if err != nil {
		return nil, err
	}
	return image, b.noteFilled(ctx, t, image)
}

// runAgain runs an earlier step for the files that it writes to its cache mounts.
func (b *Builder) runAgain(ctx context.Context, runner string, t cacheStep, earlier []cacheStep) error {
	b.Report("running an earlier step again, because the cache mount on runner " + runner + " lacks its files")
	_, err := b.runAfterEarlier(ctx, runner, t, earlier)
	exit, exited := errors.AsType[*ExitError](err)
	if !exited || !t.cached {
		return err
	}
	// Docker never runs a cached step, so its failure must not end the build. It may fail
	// just because the files are there after all, as git clone does.
	b.Report("warning: the cache mount may lack the files of that step: " + exit.Error())
	for _, m := range t.caches() {
		b.caches.held[m.cacheKey()].filledBy[t.name] = true
	}
	return nil
}

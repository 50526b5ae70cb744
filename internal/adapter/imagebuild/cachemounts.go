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
	// steps are the finished steps that have a cache mount, in order. Their names differ.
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
	// mayFail is set if its files may already be in the mounts when it runs again: this build has taken
	// its result from the cache, or an earlier step has run again after it.
	mayFail bool
}

// add ignores a step that an earlier stage also has.
func (c *cacheMounts) add(t cacheStep) {
	if !slices.ContainsFunc(c.steps, func(known cacheStep) bool { return known.name == t.name }) {
		c.steps = append(c.steps, t)
	}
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
	if err := b.fillAgain(ctx, runner, t, earlier); err != nil {
		return nil, fmt.Errorf("fill the cache mount again: %w", err)
	}
	if err := b.forgetLater(ctx, t, b.caches.steps[len(earlier):]); err != nil {
		return nil, err
	}
	t.runner = runner
	image, err := t.from.execute(ctx, t.step)
	if err != nil {
		return nil, err
	}
	return image, b.noteFilled(ctx, t, image)
}

// fillAgain runs earlier steps until a step's cache mounts have the files of all.
func (b *Builder) fillAgain(ctx context.Context, runner string, t cacheStep, earlier []cacheStep) error {
	for i := 0; i < len(earlier); {
		lacks, err := b.lacksFilesOf(ctx, t, earlier[i])
		if err != nil {
			return err
		}
		if !lacks {
			i++
			continue
		}
		if err := b.runAgain(ctx, runner, earlier[i], earlier[:i]); err != nil {
			return err
		}
		i = 0 // the steps that it needed may have overwritten the files of one that was already checked
	}
	return nil
}

// runAgain runs an earlier step for the files that it writes to its cache mounts.
func (b *Builder) runAgain(ctx context.Context, runner string, t cacheStep, earlier []cacheStep) error {
	b.Report("running an earlier step again, because the cache mount on runner " + runner + " lacks its files")
	_, err := b.runAfterEarlier(ctx, runner, t, earlier)
	exit, exited := errors.AsType[*ExitError](err)
	if !exited || !t.mayFail {
		return err
	}
	// Docker would not run the step now, so its failure must not end the build. It may fail
	// just because the files are there after all, as git clone does.
	b.Report("warning: the cache mount may lack the files of that step: " + exit.Error())
	for _, m := range t.caches() {
		b.caches.held[m.cacheKey()].filledBy[t.name] = true
	}
	return nil
}

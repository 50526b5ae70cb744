package imagebuild

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// cacheMounts runs the steps of one build that have cache mounts, and holds their volumes.
type cacheMounts struct {
	builder *Builder
	// held is keyed by Mount.cacheKey.
	held map[string]*heldCache
	// steps are the finished steps that have a cache mount, in order. Their names differ.
	steps []cacheStep
	// cleared are the volumes that NoCache has emptied.
	cleared []string
	// retried has the names of the steps that have got new volumes because they failed when they ran again.
	retried []string
	// mayMove is set while a step can still give up its runner for another.
	mayMove bool
}

func (b *Builder) caches() *cacheMounts {
	if b.cacheMounts == nil {
		b.cacheMounts = &cacheMounts{builder: b}
	}
	return b.cacheMounts
}

// cacheStep is a step with cache mounts, and all that is needed to run it again.
type cacheStep struct {
	step
	// name is that of its cached result.
	name string
	// result is the ID of the image that the build uses for it. It is empty until the step has one.
	result string
	// from is the stage before the step.
	from *Stage
	// mayFail is set if its files may already be in the mounts when it runs again: this build has taken
	// its result from the cache, or an earlier step has run again after it.
	mayFail bool
}

// add ignores a step that an earlier stage also has.
func (cm *cacheMounts) add(t cacheStep) {
	if !slices.ContainsFunc(cm.steps, func(known cacheStep) bool { return known.name == t.name }) {
		cm.steps = append(cm.steps, t)
	}
}

func (cm *cacheMounts) lastWriter(m Mount) (t cacheStep, exists bool) {
	for _, t := range slices.Backward(cm.steps) {
		if t.writesTo(m.cacheKey()) {
			return t, true
		}
	}
	return cacheStep{}, false
}

// cacheKey identifies a cache mount's directory within a build.
func (m Mount) cacheKey() string { return cacheName(m.Cache, m.Content.Key) }

func (t step) caches() []Mount {
	return slices.DeleteFunc(slices.Clone(t.mounts), func(m Mount) bool { return m.Cache == "" })
}

func (t step) writesTo(key string) bool {
	return slices.ContainsFunc(t.caches(), func(m Mount) bool { return !m.ReadOnly && m.cacheKey() == key })
}

// run runs a step on the runner that has its cache mounts, and caches its result. If that runner
// has left or has no room, it lets the cluster choose once more. cached is set if a concurrent build has run the step instead.
func (cm *cacheMounts) run(ctx context.Context, t cacheStep) (image *skerryv1.Image, cached bool, _ error) {
	runner, image, cached, err := cm.runOnPreferred(ctx, t)
	if runner == "" || ctx.Err() != nil {
		return image, cached, err
	}
	if errors.Is(err, errNoRoom) { // the holds stay, because the cluster may choose the same runner
		if runner, err = cm.builder.chooseRunner(ctx, t.from); err != nil {
			return nil, false, err
		}
		return cm.runOnce(ctx, runner, t)
	}
	if !hasLeft(err) {
		return image, cached, explainPinned(runner, err)
	}
	cm.release(ctx, func(c *heldCache) bool { return c.runner == runner })
	other, elsewhere := cm.builder.chooseRunner(ctx, t.from)
	if elsewhere != nil {
		return nil, false, fmt.Errorf("runner %s has the build's cache mounts, and cannot continue: %w", runner, err)
	}
	return cm.runOnce(ctx, other, t)
}

// runOnPreferred is the first attempt of run. runner is empty if it has found none.
func (cm *cacheMounts) runOnPreferred(ctx context.Context, t cacheStep) (runner string, image *skerryv1.Image, cached bool, err error) {
	cm.mayMove = true
	defer func() { cm.mayMove = false }()
	if runner, err = cm.runnerFor(ctx, t); err != nil {
		return "", nil, false, err
	}
	image, cached, err = cm.runOnce(ctx, runner, t)
	return runner, image, cached, err
}

// runOnce does the work of run on one runner. Two runs of one step would write the same files of
// a shared cache mount, so it waits for another build that is running the step, as Docker does.
func (cm *cacheMounts) runOnce(ctx context.Context, runner string, t cacheStep) (image *skerryv1.Image, cached bool, err error) {
	if !cm.builder.NoCache {
		done, unlock, err := cm.builder.lockStep(ctx, runner, t)
		if err != nil || done != nil {
			return done, done != nil, err
		}
		defer unlock()
	}
	if image, err = cm.runAfterEarlier(ctx, runner, t, cm.steps); err != nil {
		return nil, false, err
	}
	image, err = cm.builder.storeResult(ctx, image, t.name)
	return image, false, err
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

// runnerFor returns the runner on which the build holds one of a step's cache mounts. Otherwise
// it chooses one, and prefers those that have the files of the earlier steps.
func (cm *cacheMounts) runnerFor(ctx context.Context, t cacheStep) (runner string, _ error) {
	cm.release(ctx, func(c *heldCache) bool { return !cm.isHeld(ctx, c) })
	for _, m := range t.caches() {
		if c := cm.held[m.cacheKey()]; c != nil {
			return c.runner, nil
		}
	}
	preferred, err := cm.filledRunners(ctx, cm.mountsNear(t))
	if err != nil {
		return "", err
	}
	for _, runner := range preferred {
		m, err := cm.builder.probe(ctx, t.from, runner)
		if err != nil {
			continue
		}
		if m.endsEarly {
			if other, err := cm.builder.probe(ctx, t.from, ""); err == nil && !other.endsEarly {
				return other.runner, nil
			}
		}
		return runner, nil
	}
	return cm.builder.chooseRunner(ctx, t.from)
}

// mountsNear returns the cache mounts whose runners a step prefers: its own, and then those of the earlier steps.
// A later step may use both, and would have to run a step again if they were on two runners.
// Stages of another architecture do not count, because their runner would have to emulate this one.
func (cm *cacheMounts) mountsNear(t cacheStep) []Mount {
	mounts := t.caches()
	for _, earlier := range cm.steps {
		if earlier.from.Architecture() != t.from.Architecture() {
			continue
		}
		for _, m := range earlier.caches() {
			if !slices.ContainsFunc(mounts, func(known Mount) bool { return known.cacheKey() == m.cacheKey() }) {
				mounts = append(mounts, m)
			}
		}
	}
	return mounts
}

// filledRunners returns the runners that the build may use, and that have a held or filled volume for one of the cache mounts.
func (cm *cacheMounts) filledRunners(ctx context.Context, mounts []Mount) ([]string, error) {
	var runners []string
	add := func(runner string) {
		if !slices.Contains(runners, runner) {
			runners = append(runners, runner)
		}
	}
	for _, m := range mounts {
		if c := cm.held[m.cacheKey()]; c != nil {
			add(c.runner)
			continue
		}
		volumes, err := cm.filledVolumes(ctx, m)
		if err != nil {
			return nil, err
		}
		for _, v := range volumes {
			add(v.Runner)
		}
	}
	if len(runners) == 0 {
		return nil, nil
	}
	site, err := cm.builder.Site(ctx)
	return slices.DeleteFunc(runners, func(name string) bool { return !slices.Contains(site.usable, name) }), err
}

// chooseRunner leaves the choice to the cluster.
func (b *Builder) chooseRunner(ctx context.Context, s *Stage) (runner string, _ error) {
	m, err := b.probe(ctx, s, "")
	return m.runner, err
}

// probe starts a member of a group with the stage's image, and returns it after deleting it.
// named, unless it is empty, replaces the builder's runner.
func (b *Builder) probe(ctx context.Context, s *Stage, named string) (deleted machine, err error) {
	spec := &skerryv1.InstanceSpec{Image: s.image.Id, Network: skerryv1.NetworkNone, Group: newGroup()}
	err = b.inMachineWith(ctx, machineOptions{runner: named}, spec, func(m machine) error {
		deleted = m
		return nil
	})
	return deleted, err
}

// runAfterEarlier runs a step on a runner. It first runs those of the earlier steps again whose files
// its cache mounts lack there. Their images are not used.
func (cm *cacheMounts) runAfterEarlier(ctx context.Context, runner string, t cacheStep, earlier []cacheStep) (*skerryv1.Image, error) {
	for _, m := range t.caches() {
		if err := cm.holdCache(ctx, runner, t.from, m); err != nil {
			return nil, fmt.Errorf("mount %s: %w", m.Target, err)
		}
	}
	if err := cm.fillAgain(ctx, runner, t, earlier); err != nil {
		return nil, fmt.Errorf("fill the cache mount again: %w", err)
	}
	if err := cm.forgetLater(ctx, t, cm.steps[len(earlier):]); err != nil {
		return nil, err
	}
	t.runner = runner
	image, err := t.from.execute(ctx, t.step)
	if err != nil {
		return nil, err
	}
	t.result = cmp.Or(t.result, image.Id)
	return image, cm.noteFilled(ctx, t, image)
}

// fillAgain runs earlier steps until a step's cache mounts have the files of all.
func (cm *cacheMounts) fillAgain(ctx context.Context, runner string, t cacheStep, earlier []cacheStep) error {
	for i := 0; i < len(earlier); {
		lacks, err := cm.lacksFilesOf(ctx, t, earlier[i])
		if err != nil {
			return err
		}
		if !lacks {
			i++
			continue
		}
		if cm.holdsAlone(runner, earlier[i]) {
			err = cm.runAgain(ctx, runner, earlier[i], earlier[:i])
		} else {
			err = cm.holdAlone(ctx, runner, earlier[i])
		}
		if err != nil {
			return err
		}
		i = 0 // a step that was already checked may have lost its files, to another step or with its volume
	}
	return nil
}

// holdAlone gives the build volumes of its own for the cache mounts that a step writes to. It must precede a
// step that runs again: other builds do not expect that step, and would see its files change while they read them.
func (cm *cacheMounts) holdAlone(ctx context.Context, runner string, t cacheStep) error {
	for _, m := range t.caches() {
		m.Exclusive = m.Exclusive || !m.ReadOnly
		if err := cm.holdCache(ctx, runner, t.from, m); err != nil {
			return fmt.Errorf("mount %s: %w", m.Target, err)
		}
	}
	return nil
}

// holdsAlone reports whether holdAlone has nothing to do.
func (cm *cacheMounts) holdsAlone(runner string, t cacheStep) bool {
	for _, m := range t.caches() {
		held := cm.held[m.cacheKey()]
		if held == nil || held.runner != runner {
			return false
		}
		if !m.ReadOnly && !held.exclusive {
			return false
		}
	}
	return true
}

package imagebuild

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"connectrpc.com/connect"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// runAgain runs an earlier step for the files that it writes to its cache mounts.
// It may instead give the step other volumes, so the caller must check again what they lack.
func (b *Builder) runAgain(ctx context.Context, runner string, t cacheStep, earlier []cacheStep) error {
	b.Report("running an earlier step again, because the cache mount on runner " + runner + " lacks its files")
	_, err := b.runAfterEarlier(ctx, runner, t, earlier)
	exit, exited := errors.AsType[*ExitError](err)
	if !exited {
		return err
	}
	// A step such as git clone fails on the files of another build, or on those of a cancelled run.
	// Later steps must not take those for the step's own.
	if !slices.Contains(b.caches.retried, t.name) && b.caches.hadFiles(t) {
		b.caches.retried = append(b.caches.retried, t.name)
		b.Report("the step failed with the files of earlier builds, so it gets an empty cache mount")
		return b.holdEmpty(ctx, runner, t)
	}
	b.discardEmpty(ctx, t)
	if !t.mayFail {
		return err
	}
	// Docker would not run the step now, so its failure must not end the build. It may need a network or a secret that this build lacks.
	b.Report("warning: the cache mount may lack the files of that step: " + exit.Error())
	if err := b.holdAlone(ctx, runner, t); err != nil {
		return err
	}
	for _, m := range t.caches() {
		b.caches.held[m.cacheKey()].filledBy[t.name] = true
	}
	return nil
}

// hadFiles reports whether a step writes to a volume that is older than the build's hold on it.
func (c *cacheMounts) hadFiles(t cacheStep) bool {
	return slices.ContainsFunc(t.caches(), func(m Mount) bool { return !m.ReadOnly && !c.held[m.cacheKey()].isNew })
}

// holdEmpty replaces the volumes that a step writes to with new ones. The old ones keep their files for other builds.
func (b *Builder) holdEmpty(ctx context.Context, runner string, t cacheStep) error {
	for _, m := range t.caches() {
		if m.ReadOnly {
			continue
		}
		m.Exclusive = true
		m.needsNew = true
		if err := b.holdCache(ctx, runner, t.from, m); err != nil {
			return fmt.Errorf("mount %s: %w", m.Target, err)
		}
		b.caches.held[m.cacheKey()].createdFor = t.name
	}
	return nil
}

// discardEmpty deletes the volumes that holdEmpty has made for a step. Otherwise each build in which the step fails would leave more.
func (b *Builder) discardEmpty(ctx context.Context, t cacheStep) {
	for _, m := range t.caches() {
		c := b.caches.held[m.cacheKey()]
		if c == nil || c.createdFor != t.name {
			continue
		}
		b.releaseCaches(ctx, func(held *heldCache) bool { return held == c })
		_, _ = b.volumes().DeleteNamedVolume(ctx, connect.NewRequest(&skerryv1.DeleteNamedVolumeRequest{Name: c.volume})) // otherwise the runner evicts it
	}
}

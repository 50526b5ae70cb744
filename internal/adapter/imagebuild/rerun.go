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
func (cm *cacheMounts) runAgain(ctx context.Context, runner string, t cacheStep, earlier []cacheStep) error {
	cm.builder.Report("running an earlier step again, because the cache mount on runner " + runner + " lacks its files")
	_, err := cm.runAfterEarlier(ctx, runner, t, earlier)
	exit, exited := errors.AsType[*ExitError](err)
	if !exited {
		return err
	}
	// A step such as git clone fails on the files of another build, or on those of a cancelled run.
	// Later steps must not take those for the step's own.
	if !slices.Contains(cm.retried, t.name) && cm.hadFiles(t) {
		cm.retried = append(cm.retried, t.name)
		cm.builder.Report("the step failed with the files of earlier builds, so it gets an empty cache mount")
		return cm.holdEmpty(ctx, runner, t)
	}
	cm.discardEmpty(ctx, t)
	if !t.mayFail {
		return err
	}
	// Docker would not run the step now, so its failure must not end the build. It may need a network or a secret that this build lacks.
	cm.builder.Report("warning: the cache mount may lack the files of that step: " + exit.Error())
	if err := cm.holdAlone(ctx, runner, t); err != nil {
		return err
	}
	for _, m := range t.caches() {
		cm.held[m.cacheKey()].filledBy[t.name] = true
	}
	return nil
}

// hadFiles reports whether a step writes to a volume that is older than the build's hold on it.
func (cm *cacheMounts) hadFiles(t cacheStep) bool {
	return slices.ContainsFunc(t.caches(), func(m Mount) bool { return !m.ReadOnly && !cm.held[m.cacheKey()].isNew })
}

// holdEmpty replaces the volumes that a step writes to with new ones. The old ones keep their files for other builds.
func (cm *cacheMounts) holdEmpty(ctx context.Context, runner string, t cacheStep) error {
	for _, m := range t.caches() {
		if m.ReadOnly {
			continue
		}
		m.Exclusive = true
		m.needsNew = true
		if err := cm.holdCache(ctx, runner, t.from, m); err != nil {
			return fmt.Errorf("mount %s: %w", m.Target, err)
		}
		cm.held[m.cacheKey()].createdFor = t.name
	}
	return nil
}

// discardEmpty deletes the volumes that holdEmpty has made for a step. Otherwise each build in which the step fails would leave more.
func (cm *cacheMounts) discardEmpty(ctx context.Context, t cacheStep) {
	for _, m := range t.caches() {
		c := cm.held[m.cacheKey()]
		if c == nil || c.createdFor != t.name {
			continue
		}
		cm.release(ctx, func(held *heldCache) bool { return held == c })
		_, _ = cm.volumes().DeleteNamedVolume(ctx, connect.NewRequest(&skerryv1.DeleteNamedVolumeRequest{Name: c.volume})) // otherwise the runner evicts it
	}
}

package imagestore

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// usage describes what eviction knows of each image.
func (f *fixture) usage() map[string]string {
	all := map[string]string{}
	for _, img := range f.catalog.all() {
		sharers := 0
		for _, other := range f.catalog.all() {
			if other.used == img.used {
				sharers++
			}
		}
		all[img.pin()] = fmt.Sprint(img.used.Load(), img.used.ended.Load(), img.used.discarded.Load(), img.soleUser(), f.Space.isIdleStep(img), sharers)
	}
	return all
}

func (f *fixture) restartUnchanged() {
	f.t.Helper()
	before := f.usage()
	f.resume()
	if after := f.usage(); !maps.Equal(before, after) {
		f.t.Fatalf("a restart changed\n%v\nto\n%v", before, after)
	}
}

func TestARestartKeepsTheUsageOfImages(t *testing.T) {
	t.Parallel()
	f := withTask(t)
	pulled := f.publish(small(t, "pulled"))
	random := rand.New(rand.NewPCG(1, 2))
	pick := func(from ...string) string { return from[random.IntN(len(from))] }
	// Many of these fail, because their image is gone.
	operations := []func(agent, image string){
		func(agent, image string) { _, _ = f.Use(t.Context(), agent, image, "command"); f.Release("command") },
		func(agent, image string) { _ = f.Check(agent, image, "image") },
		func(agent, image string) { _ = f.Mounted.Check(agent, image, "image") },
		func(agent, image string) {
			_, _, _ = f.List(&skerryv1.ListStoredImagesRequest{Agent: agent, Image: image})
		},
		func(agent, image string) {
			_, _ = f.Tag(t.Context(), agent, &skerryv1.TagImageRequest{Image: image, Name: "task"})
		},
		func(agent, _ string) { _ = f.Delete(t.Context(), agent, "task") },
		func(agent, _ string) {
			_, _ = f.Space.Delete(t.Context(), agent, &skerryv1.DeleteImageRequest{Image: pulled, Release: true})
		},
	}
	for range 40 {
		for range 3 {
			operations[random.IntN(len(operations))](pick("ann", "ann", "ann", "bob"), pick("task", pulled, pulled, stepName(2), stepName(3)))
		}
		f.restartUnchanged()
	}
}

func TestTheUsageLogSurvivesDamageAndStaysSmall(t *testing.T) {
	t.Parallel()
	f := withTask(t)
	path := filepath.Join(f.probe.Dir, usageFile)
	data, err := os.ReadFile(path)
	must(t, err)
	must(t, os.WriteFile(path, data[:len(data)-9], 0o600)) // a torn line
	must(t, f.Delete(t.Context(), "ann", "task"))
	must(t, f.Check("ann", stepName(4), "image"))
	f.restartUnchanged()

	for range 2 * spareUsageLines {
		must(t, f.Check("ann", "base", "image"))
	}
	must(t, f.evict(t.Context(), time.Now()))
	if info, err := os.Stat(path); err != nil || info.Size() > 4096 {
		t.Errorf("the log was not compacted: %v, %v", info, err)
	}
	f.restartUnchanged()

	must(t, os.Remove(path)) // as in the data of release 0.7
	f.resume()
	if got := f.steps(); got != "1234" {
		t.Errorf("the steps %s remain", got)
	}
}

func TestAShortageCollectsTheGarbageOfAnEarlierDaemon(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.upload("ann", "app", small(t, "app"))
	must(t, f.Delete(t.Context(), "ann", "app"))
	f.resume()
	collected := false
	f.cfg.Reclaim = func(context.Context) (int64, error) {
		collected = true
		return 0, nil
	}
	if !f.Space.Free(t.Context(), func() bool { return collected }) {
		t.Error("nothing was collected")
	}
}

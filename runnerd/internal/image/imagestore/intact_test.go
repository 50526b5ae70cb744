package imagestore

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/proto/problem"
)

func TestLostFileIsUnpackedAgain(t *testing.T) {
	t.Parallel()
	for _, how := range []string{"watched", "unwatched", "while the daemon is down", "of a release", "the whole area"} {
		f := newFixture(t)
		f.upload("ann", "app", imagetest.Image{}.With(t, imagetest.Text("usr/bin/tool", 0o755, "tool")))
		if how == "unwatched" {
			f.trees.watcher.Close()
		}
		lower, mounted := f.use("ann", "app", "running").Lower, time.Now()
		file, info := filepath.Join(lower[0], "usr/bin/tool"), filepath.Join(filepath.Dir(lower[0]), infoFile)
		if f.Guard.Lost(lower, mounted) {
			t.Errorf("%s: a complete image counts as lost", how)
		}
		if how == "of a release" {
			data, err := os.ReadFile(info)
			must(t, errors.Join(err, os.WriteFile(info, bytes.Replace(data, []byte("entries"), []byte("unknown"), 1), 0o600)))
		}
		time.Sleep(20 * time.Millisecond) // the file system's clock is coarse
		must(t, os.Remove(file))
		switch how {
		case "while the daemon is down", "of a release":
			f.restart()
		case "the whole area":
			must(t, os.RemoveAll(f.probe.Dir))
		}
		lower = f.use("ann", "app", "next").Lower
		if content, err := os.ReadFile(filepath.Join(lower[0], "usr/bin/tool")); string(content) != "tool" {
			t.Errorf("%s: the next start has %q, %v", how, content, err)
		}
		if !f.Guard.Lost(lower, mounted) || f.Guard.Lost(lower, time.Now()) {
			t.Errorf("%s: only the earlier mount has lost files", how)
		}
		f.Release("running")
		f.Release("next")
		_ = f.evict(t.Context(), time.Now()) // a list of pooled files may be gone
		if len(f.onDisk()) != 1 {
			t.Errorf("%s: %q remain", how, f.onDisk())
		}
	}
}

func TestQueuedCommandKeepsItsImage(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.settings.EvictAfter = time.Minute
	kept, other := f.upload("ann", "", small(t, "kept")), f.upload("ann", "", small(t, "other"))
	f.Guard.Keep("ann", kept.Id, "queued")
	must(t, f.evict(t.Context(), time.Now().Add(time.Hour)))
	must(t, f.Check("ann", kept.Id, "image"))
	f.wantProblem(f.Check("ann", other.Id, "image"), problem.NotFound, "no image")
}

// BenchmarkUseOfAnUnpackedImage is a start's share of the store, for 50,000 files in 5,000 directories.
func BenchmarkUseOfAnUnpackedImage(b *testing.B) {
	f := newFixture(b)
	var files []imagetest.File
	for i := range 50_000 {
		files = append(files, imagetest.Text(fmt.Sprintf("%d/%d", i/10, i), 0o644, ""))
	}
	f.upload("ann", "app", imagetest.Image{}.With(b, files...))
	measure := func(name string, before func()) {
		b.Run(name, func(b *testing.B) {
			f.use("ann", "app", "a")
			for b.Loop() {
				before()
				f.use("ann", "app", "a")
			}
		})
	}
	measure("watched", func() {})
	measure("first", func() {
		for _, t := range f.trees.all() {
			t.files.Rest()
		}
	})
	f.trees.watcher.Close()
	measure("unwatched", func() {})
}

package imagestore

import (
	"crypto/rand"
	"fmt"
	"os"
	"testing"

	"skerry.internal/internal/linux/layer"
	"skerry.internal/internal/testkit/imagetest"
)

func debianFixture(b *testing.B, registry imagetest.Registry) *fixture {
	f := newFixture(b)
	if f.probe.Method = ""; os.Getenv("SKERRY_BIN") != "" {
		f.probe.Shim = os.Getenv("SKERRY_BIN") + "/runnerd-shim" // it starts faster than the test binary
	}
	f.restart()
	f.allow(registry.Host)
	_, err := f.Host(b.Context())
	must(b, err)
	return f
}

func BenchmarkPull(b *testing.B) {
	registry := imagetest.StartRegistry(b, false)
	ref := registry.Push(b, "debian:12", imagetest.Debian(b))
	for b.Loop() {
		b.StopTimer()
		f := debianFixture(b, registry)
		b.StartTimer()
		f.use("ann", ref, "instance")
	}
}

func BenchmarkUse(b *testing.B) {
	f := newFixture(b)
	f.upload("ann", "app", imagetest.Bash(b))
	for b.Loop() {
		f.use("ann", "app", "instance")
		f.Release("instance")
	}
}

// BenchmarkSnapshot is the store's part of a fork with 100 changed files.
func BenchmarkSnapshot(b *testing.B) {
	registry := imagetest.StartRegistry(b, false)
	f := debianFixture(b, registry)
	root, id := f.root("ann", registry.Push(b, "debian:12", imagetest.Debian(b)))
	dir := root.Dir + "/upper/etc"
	if root.Method == layer.Copy {
		dir = root.Path() + "/etc"
	}
	must(b, os.MkdirAll(dir, 0o755))
	must(b, f.trees.sync())
	for b.Loop() {
		b.StopTimer()
		for i := range 100 {
			must(b, os.WriteFile(fmt.Sprint(dir, "/", i), []byte(rand.Text()), 0o644))
		}
		b.StartTimer()
		image, err := f.Commit(b.Context(), "ann", id, root, "", nil)
		must(b, err)
		f.use("ann", image.Id, "fork")
	}
}

package imagestore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"skerry.internal/cas"
	"skerry.internal/internal/linux/layer"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/image/emulation"
	"skerry.internal/runnerd/internal/image/loan"
)

// TestMain lets the test binary stand in for the shim.
func TestMain(m *testing.M) {
	if len(os.Args) < 2 || os.Args[1] != "layer" {
		os.Exit(m.Run())
	}
	if err := layer.Main(os.Args[2:]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	syscall.Exit(0) // the race detector would wait for a second
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// fixture is a store whose settings a test can change between calls.
type fixture struct {
	*Store
	t         testing.TB
	dir       string
	settings  Settings
	probe     layer.Options
	low       bool
	refusal   error
	dial      loan.Dialer
	emulators emulation.Set
}

func newFixture(t testing.TB) *fixture { return newFixtureIn(t, t.TempDir()) }

func newFixtureIn(t testing.TB, dir string) *fixture {
	t.Helper()
	self, err := os.Executable()
	must(t, err)
	f := &fixture{t: t, dir: dir, settings: Settings{MaxBytes: 1 << 30, MaxEntries: 100_000, Registries: map[string]Registry{}}}
	f.probe = layer.Options{Shim: self, Dir: filepath.Join(f.dir, "images"), FirstID: 1 << 30, Method: layer.Copy, Single: os.Geteuid() != 0}
	f.open()
	t.Cleanup(f.close)
	return f
}

func (f *fixture) open() {
	store, err := cas.Open(f.t.Context(), filepath.Join(f.dir, "cas"), cas.Config{})
	// Another test's child process shares the lock of the closed store until it calls exec.
	for errors.Is(err, cas.ErrLocked) {
		store, err = cas.Open(f.t.Context(), filepath.Join(f.dir, "cas"), cas.Config{})
	}
	must(f.t, err)
	f.Store, err = Open(f.t.Context(), store, Config{Probe: f.probe, Dial: f.dial, Emulators: f.emulators, Settings: func() Settings { return f.settings },
		Spare: func(context.Context) int64 { return 1 << 40 },
		Reclaim: func(ctx context.Context) (int64, error) {
			_, err := store.GC(ctx, cas.GCOptions{})
			return 0, err
		},
		Admit: func(context.Context, string) error { return f.refusal }, LowOnSpace: func(context.Context) bool { return f.low }}, slog.New(slog.DiscardHandler), nil)
	must(f.t, err)
}

func (f *fixture) close() {
	f.Close()
	must(f.t, f.cas.Close())
}

// restart also collects garbage, so that only pinned data remains.
func (f *fixture) restart() {
	_, err := f.cas.GC(f.t.Context(), cas.GCOptions{NoGrace: true})
	must(f.t, err)
	f.close()
	f.open()
}

func (f *fixture) allow(host string) {
	must(f.t, f.settings.Allow.Add(host+"/*"))
	f.settings.Registries[host] = Registry{PlainHTTP: true}
}

func small(t testing.TB, content string) imagetest.Image {
	return imagetest.Image{}.With(t, imagetest.Text("file", 0o644, content))
}

func (f *fixture) upload(agent, name string, image imagetest.Image) *skerryv1.Image {
	f.t.Helper()
	stored, err := f.Upload(f.t.Context(), agent, name, bytes.NewReader(image.Archive(f.t, "")))
	must(f.t, err)
	return stored
}

func (f *fixture) use(agent, ref, holder string) Unpacked {
	f.t.Helper()
	u, err := f.Use(f.t.Context(), agent, ref, holder)
	must(f.t, err)
	return u
}

// root makes a root of an image, which "test" holds. With Copy, its files are at its Path.
func (f *fixture) root(agent, ref string) (layer.Root, string) {
	f.t.Helper()
	u := f.use(agent, ref, "test")
	h, err := f.Host(f.t.Context())
	must(f.t, err)
	r := layer.Root{Host: h, Dir: filepath.Join(f.t.TempDir(), "instance"), Lower: u.Lower}
	if _, err := r.Create(f.t.Context()); err != nil {
		f.t.Fatal(err)
	}
	return r, u.Image.GetId()
}

// read returns a file of an image, or "" if it has none.
func (f *fixture) read(agent, ref, name string) string {
	f.t.Helper()
	defer f.Release("reader")
	dir, err := f.flatDir(f.t.Context(), agent, ref, "reader", nil, nil)
	must(f.t, err)
	content, _ := os.ReadFile(filepath.Join(dir, name))
	return string(content)
}

// names lists an agent's images, newest first, each as its names.
func (f *fixture) names(agent string) (list []string) {
	f.t.Helper()
	images, _, err := f.List(&skerryv1.ListStoredImagesRequest{Agent: agent})
	must(f.t, err)
	for _, image := range images {
		list = append(list, strings.Join(image.GetImage().GetNames(), "+"))
	}
	return list
}

// onDisk lists the unpacked trees, including unfinished ones.
func (f *fixture) onDisk() []string {
	roots, err := filepath.Glob(filepath.Join(f.probe.Dir, "*", "*", rootDir))
	must(f.t, err)
	return roots
}

func (f *fixture) wantProblem(err error, reason, text string) {
	f.t.Helper()
	var typed *problem.Error
	if !errors.As(err, &typed) || typed.Reason != reason || !strings.Contains(err.Error(), text) || strings.Contains(err.Error(), f.dir) {
		f.t.Errorf("got %v, want %s with %q and no host path", err, reason, text)
	}
}

func (f *fixture) evict(ctx context.Context, now time.Time) error { return f.evictor.evict(ctx, now) }

func (f *fixture) flatDir(ctx context.Context, agent, ref, holder string, dirs, files []string) (string, error) {
	u, err := f.Flat(ctx, agent, ref, holder, dirs, files)
	if err != nil {
		return "", err
	}
	return u.Lower[0], nil
}

func (f *fixture) Delete(ctx context.Context, agent, image string) error {
	_, err := f.Space.Delete(ctx, agent, &skerryv1.DeleteImageRequest{Image: image})
	return err
}

package files

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"

	"skerry.internal/internal/linux/bindcopy"
)

// world is a client and a runner in one process.
type world struct {
	*Store
	t              *testing.T
	client, runner string
	// id and epoch are those of the runner's volumes.
	id, epoch string
	// trouble precedes each call and each write to the client's disk. A call that fails transfers half of its data.
	trouble func(step string) error
}

func newWorld(t *testing.T, setup string) *world {
	w := &world{t: t, client: t.TempDir(), runner: t.TempDir()}
	w.Store = &Store{cfg: Config{Dir: t.TempDir(), Hidden: []string{w.client + "/d/secret"}, Warn: func(...string) {}}}
	w.restart()
	w.here(setup)
	return w
}

// restart keeps only what the listener has saved.
func (w *world) restart() {
	var err error
	w.Store, err = Open(w.cfg)
	must(w.t, err)
	w.calm()
	w.fault = func(step string) error { return w.trouble(step) }
	w.dial = func(_ user, m mount) remote {
		dir := filepath.Join(w.runner, m.Volume)
		must(w.t, os.MkdirAll(dir, 0o700))
		return local{w, bindcopy.Volume{Dir: dir, OnDisk: func(int, int) (int, int) { return -1, -1 }}}
	}
}

func (w *world) calm() { w.trouble = func(string) error { return nil } }

// start takes sources as NAME or NAME:ro.
func (w *world) start(container string, sources ...string) {
	w.t.Helper()
	var l Layout
	for _, source := range sources {
		name, readOnly := strings.CutSuffix(source, ":ro")
		l.Binds = append(l.Binds, Bind{Source: filepath.Join(w.client, name), Target: "/" + name, ReadOnly: readOnly})
	}
	_, err := w.Plan(container, l)
	must(w.t, err)
	must(w.t, w.Start(w.t.Context(), container, "in"))
}

func (w *world) finish(container string) error { return w.Finish(w.t.Context(), container) }

// copyOf returns what stands for the client's directory in a container's first volume.
func (w *world) copyOf(container string) string {
	return filepath.Join(w.runner, w.user(container).Mounts[0].Volume, "data", nameOf(w.client))
}

func (w *world) here(script string) string { return shell(w.t, w.client, script) }

func (w *world) in(container, script string) string { return shell(w.t, w.copyOf(container), script) }

func (w *world) want(got, want string) {
	w.t.Helper()
	if got != want {
		w.t.Fatalf("got  %q\nwant %q", got, want)
	}
}

func (w *world) wantError(got, want error) {
	w.t.Helper()
	if !errors.Is(got, want) {
		w.t.Fatalf("got %v, want %v", got, want)
	}
}

func shell(t *testing.T, dir, script string) string {
	t.Helper()
	cmd := exec.Command("sh", "-ec", "umask 022; "+script)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v: %s", script, err, out)
	}
	return strings.Join(strings.Fields(string(out)), " ")
}

// snapshot returns the mode and the content of each name.
func snapshot(t *testing.T, dir string) map[string]string {
	all := map[string]string{}
	must(t, filepath.Walk(dir, func(name string, info fs.FileInfo, err error) error {
		if err == nil && name != dir {
			content, _ := os.ReadFile(name)
			link, _ := os.Readlink(name)
			all[name[len(dir)+1:]] = fmt.Sprintf("%v %s%s", info.Mode(), content, link)
		}
		return err
	}))
	return all
}

type local struct {
	w      *world
	volume bindcopy.Volume
}

func (l local) Identify(context.Context) (bindcopy.Identity, error) {
	return bindcopy.Identity{ID: filepath.Base(l.volume.Dir) + l.w.id, Epoch: l.w.epoch}, l.w.trouble("call")
}

func (l local) carry(data *bytes.Buffer) io.Reader {
	if err := l.w.trouble("call"); err != nil {
		return io.MultiReader(io.LimitReader(data, int64(data.Len()/2)), iotest.ErrReader(err))
	}
	return data
}

func (l local) query(names []string, op func(io.Reader, io.Writer) error) io.Reader {
	var in, out bytes.Buffer
	for _, name := range names {
		must(l.w.t, bindcopy.Writer(&in)(bindcopy.Entry{Name: name}, nil))
	}
	must(l.w.t, op(&in, &out))
	return l.carry(&out)
}

func (l local) List(_ context.Context, tops []string, visit func(bindcopy.Entry) error) error {
	return bindcopy.ReadListing(l.query(tops, l.volume.List), visit)
}

func (l local) Fetch(_ context.Context, names []string, visit bindcopy.Visitor) error {
	return bindcopy.Read(l.query(names, l.volume.Fetch), visit)
}

func (l local) Apply(_ context.Context, changes func(bindcopy.Visitor) error) error {
	var data bytes.Buffer
	if err := changes(bindcopy.Writer(&data)); err != nil {
		return err
	}
	return l.volume.Apply(l.carry(&data))
}

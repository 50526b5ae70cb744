// Package harnesstest runs published harnesses on tasks that need only loopback.
package harnesstest

import (
	_ "embed" // the tasks
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/txtar"

	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/internal/testkit/suitetest"
)

// These are made by deploy/scripts/setup.sh.
const (
	Programs = "/opt/skerry-tools/harness/bin/"
	mirror   = "/opt/skerry-tools/debian/mirror"
)

// Network is the policy that reaches the package mirror.
const Network = "mirror"

//go:embed testdata/tasks.txtar
var tasks []byte

// Site is a registry and a package mirror, which end with the test.
type Site struct {
	// Registry and Policy are the parts of runnerd.yaml that allow them.
	Registry, Policy string

	// images replaces public names.
	images   *strings.Replacer
	registry imagetest.Registry
}

// NewSite refuses to run where the harnesses could reach their clouds.
func NewSite(t *testing.T) Site {
	t.Helper()
	for _, needed := range []string{Programs + "harbor", mirror + "/Packages"} {
		_, err := os.Stat(needed)
		suitetest.Require(t, "what deploy/scripts/setup.sh harness installs", err)
	}
	suitetest.Require(t, "a network namespace that has only loopback", onlyLoopback())
	socket, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.2:0")
	must(t, err)
	server := &http.Server{Handler: http.FileServer(http.Dir(mirror))} //nolint:gosec // only this test connects
	go func() { _ = server.Serve(socket) }()
	t.Cleanup(func() { _ = server.Close() })
	r := imagetest.StartRegistry(t, false)
	debian := imagetest.Debian(t).With(t, imagetest.Text("etc/apt/sources.list", 0o644, fmt.Sprintf("deb [trusted=yes] http://%s ./\n", socket.Addr())),
		imagetest.Text("etc/dpkg/dpkg.cfg.d/fast", 0o644, "force-unsafe-io\n"))
	return Site{registry: r, Registry: r.Config() + "\n", Policy: fmt.Sprintf("network: {policies: {%s: {allow: [%q]}}}\n", Network, socket.Addr()),
		images: strings.NewReplacer("debian:12", r.Push(t, "debian:12", debian), "python:3.12-slim", r.Push(t, "python:3", Python(t)))}
}

func onlyLoopback() error {
	all, err := net.Interfaces()
	for _, i := range all {
		if i.Flags&net.FlagUp != 0 && i.Flags&net.FlagLoopback == 0 {
			return fmt.Errorf("%s is up; run make test-harness as root", i.Name)
		}
	}
	return err
}

// Python is an image with the host's Python and the core of its library.
func Python(t *testing.T) imagetest.Image {
	library, err := exec.CommandContext(t.Context(), "/usr/bin/python3", "-c", "import os; print(os.path.dirname(os.__file__), end='')").Output()
	must(t, err)
	files := slices.Concat(imagetest.Program(t, "/usr/bin/python3"), imagetest.Program(t, "install"), []imagetest.File{imagetest.Symlink("bin/python3", "usr/bin/python3")})
	for dir := range strings.FieldsSeq(". asyncio collections concurrent concurrent/futures email encodings http importlib json lib-dynload logging re unittest urllib") {
		names, _ := filepath.Glob(filepath.Join(string(library), dir, "*.[ps][yo]")) // .py and .so
		for _, name := range names {
			text, err := os.ReadFile(name)
			must(t, err)
			files = append(files, imagetest.Text(name[1:], 0o644, string(text)))
		}
	}
	return imagetest.Bash(t).With(t, files...)
}

func (s Site) write(t *testing.T, name string, text []byte) {
	must(t, os.MkdirAll(filepath.Dir(name), 0o755))
	must(t, os.WriteFile(name, []byte(s.images.Replace(string(text))), 0o644))
}

// Copy returns a copy of a directory, in which public images are replaced by the site's.
func (s Site) Copy(t *testing.T, dir string) string {
	to := filepath.Join(t.TempDir(), filepath.Base(dir))
	must(t, fs.WalkDir(os.DirFS(dir), ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		text, err := os.ReadFile(filepath.Join(dir, name))
		s.write(t, filepath.Join(to, name), text)
		return err
	}))
	return to
}

// Tasks returns a directory with Harbor tasks, and the reward that the oracle agent earns for each.
func (s Site) Tasks(t *testing.T) (dir string, rewards map[string]float64) {
	dir, rewards = t.TempDir(), map[string]float64{}
	for _, f := range txtar.Parse(tasks).Files {
		task, name, _ := strings.Cut(f.Name, "/")
		if rewards[task] == 0 {
			rewards[task] = 1
			s.write(t, filepath.Join(dir, task, "task.toml"), nil)
			s.write(t, filepath.Join(dir, task, "tests/test.sh"), []byte("#!/bin/bash\nbash -ex /tests/check.sh\necho $(($? == 0)) >/logs/verifier/reward.txt\n"))
		}
		if name == "solution/solve.sh" {
			f.Data = append([]byte("#!/bin/bash\n"), f.Data...)
		}
		s.write(t, filepath.Join(dir, f.Name), f.Data)
	}
	rewards["wrong-solution"] = 0
	return dir, rewards
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

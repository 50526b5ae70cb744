package runnerd

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"skerry.internal/envmgr"
	"skerry.internal/internal/testkit/waittest"
	"skerry.internal/sandbox/sandboxtest"
)

// index is a package index on loopback. Its address is not 127.0.0.1, which a
// sandbox takes for its own.
type index struct {
	url string

	mu    sync.Mutex
	files map[string][]byte // by file name
	asked []string
}

func newIndex(t *testing.T) *index {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.2:0")
	if err != nil {
		t.Fatal(err)
	}
	x := &index{url: "http://" + l.Addr().String() + "/simple", files: map[string][]byte{}}
	server := &http.Server{Handler: x, ReadHeaderTimeout: time.Minute}
	go func() { _ = server.Serve(l) }()
	t.Cleanup(func() { _ = server.Close() })
	return x
}

func (x *index) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.asked = append(x.asked, r.URL.Path)
	if name, ok := strings.CutPrefix(r.URL.Path, "/files/"); ok {
		if b, ok := x.files[name]; ok {
			_, _ = w.Write(b)
			return
		}
		http.NotFound(w, r)
		return
	}
	project := strings.Trim(strings.TrimPrefix(r.URL.Path, "/simple/"), "/")
	w.Header().Set("Content-Type", "text/html")
	found := false
	for name, b := range x.files {
		if strings.EqualFold(strings.ReplaceAll(strings.SplitN(name, "-", 2)[0], "_", "-"), project) {
			found = true
			_, _ = fmt.Fprintf(w, "<a href=\"/files/%s#sha256=%x\">%s</a>\n", name, sha256.Sum256(b), name)
		}
	}
	if !found {
		http.NotFound(w, r)
	}
}

func (x *index) add(name string, content []byte) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.files[name] = content
}

func (x *index) digest(name string) string {
	x.mu.Lock()
	defer x.mu.Unlock()
	return fmt.Sprintf("%x", sha256.Sum256(x.files[name]))
}

// wheel makes a pure Python wheel with one module of the package's name.
func wheel(name, version, module string, requires ...string) (string, []byte) {
	return wheelWith(name, version, map[string]string{name + ".py": module}, requires...)
}

func wheelWith(name, version string, files map[string]string, requires ...string) (string, []byte) {
	files[name+"-"+version+".dist-info/METADATA"] = "Metadata-Version: 2.1\nName: " + name + "\nVersion: " + version + "\n" + requiresLines(requires)
	files[name+"-"+version+".dist-info/WHEEL"] = "Wheel-Version: 1.0\nGenerator: test\nRoot-Is-Purelib: true\nTag: py3-none-any\n"
	record := ""
	for path, content := range files {
		sum := sha256.Sum256([]byte(content))
		record += fmt.Sprintf("%s,sha256=%s,%d\n", path, base64.RawURLEncoding.EncodeToString(sum[:]), len(content))
	}
	files[name+"-"+version+".dist-info/RECORD"] = record + name + "-" + version + ".dist-info/RECORD,,\n"
	var b bytes.Buffer
	z := zip.NewWriter(&b)
	for path, content := range files {
		f, err := z.Create(path)
		if err != nil {
			panic(err)
		}
		_, _ = f.Write([]byte(content))
	}
	if err := z.Close(); err != nil {
		panic(err)
	}
	return name + "-" + version + "-py3-none-any.whl", b.Bytes()
}

func requiresLines(requires []string) string {
	out := ""
	for _, r := range requires {
		out += "Requires-Dist: " + r + "\n"
	}
	return out
}

// environmentHost is a daemon without a coordinator.
type environmentHost struct {
	*Daemon
	index *index
	t     *testing.T
	// agents' workspaces.
	agents map[string]string
}

var ada = envmgr.Caller{Agent: "ada"}

func openEnvironmentHost(t *testing.T, dir string, x *index, change func(*Config), step func(string)) *environmentHost {
	t.Helper()
	sandboxtest.RequireBwrap(t)
	cfg := DefaultConfig()
	cfg.DataDir, cfg.Name, cfg.Sandbox.Shim = filepath.Join(dir, "data"), "node1", shimBinary
	cfg.Environments.AllowIndexes = []string{x.url}
	if change != nil {
		change(&cfg)
	}
	cfg.Sandbox.ReadOnly = append(cfg.Sandbox.ReadOnly, compilerOutsideUsr()...)
	d, err := New(t.Context(), cfg, Deps{Logger: slog.New(slog.NewTextHandler(os.Stderr, nil)), Metrics: prometheus.NewRegistry(), Step: step})
	if err != nil {
		t.Fatal(err)
	}
	d.exec.ReleaseQueue() // as a coordinator does when it connects
	t.Cleanup(func() { _ = d.Close() })
	if err := d.cluster.Claim.Attach(t.Context(), "cl_test", 7); err != nil {
		t.Fatal(err)
	}
	return &environmentHost{d, x, t, map[string]string{}}
}

func (h *environmentHost) await(rev envmgr.Revision) envmgr.Revision {
	h.t.Helper()
	waittest.Until(h.t, "the build of "+rev.ID+" ends", func() bool {
		_, r, err := h.environment.Service.Await(h.t.Context(), envmgr.Caller{Admin: true}, rev.ID, 10*time.Second)
		if err != nil {
			h.t.Fatal(err)
		}
		rev = r
		return r.State != envmgr.Building
	})
	return rev
}

func (h *environmentHost) ready(rev envmgr.Revision) envmgr.Revision {
	h.t.Helper()
	r := h.await(rev)
	if r.State != envmgr.Ready {
		h.t.Fatalf("revision %d is %s: %+v", r.Number, r.State, r.Failure)
	}
	return r
}

func (h *environmentHost) create(name string) envmgr.Environment {
	h.t.Helper()
	e, rev, err := h.environment.Service.Create(h.t.Context(), ada, envmgr.CreateRequest{Name: name, Language: envmgr.Python})
	if err != nil {
		h.t.Fatal(err)
	}
	h.ready(rev)
	return e
}

func (h *environmentHost) change(env string, op envmgr.Operation, packages ...string) envmgr.Revision {
	h.t.Helper()
	req := envmgr.ChangeRequest{Environment: env, Operation: op, Packages: packages}
	if op == envmgr.OpInstall {
		req.IndexURL = h.index.url
	}
	_, rev, err := h.environment.Service.Change(h.t.Context(), ada, req)
	if err != nil {
		h.t.Fatal(err)
	}
	return h.await(rev)
}

func names(r envmgr.Revision) string {
	var out []string
	for _, p := range r.Packages {
		out = append(out, p.Name+"="+p.Version)
	}
	return strings.Join(out, " ")
}

//skerry:test slow
func TestPipEnvironment(t *testing.T) {
	t.Parallel()
	x := newIndex(t)
	x.add(wheel("alpha", "1.0", "VALUE = 1\n", "beta>=1"))
	x.add(wheel("alpha", "2.0", "VALUE = 2\n", "beta>=1"))
	x.add(wheel("beta", "1.5", "NAME = 'beta'\n"))
	x.add(wheel("broken", "1.0", "raise ImportError('no such device')\n"))
	x.add(sdist("unbuilt", "1.0", "raise RuntimeError('no library zlib')\n"))
	h := openEnvironmentHost(t, t.TempDir(), x, nil, nil)
	env := h.create("Science 1")

	first := h.change(env.ID, envmgr.OpInstall, "alpha<2")
	if first.State != envmgr.Ready || names(first) != "alpha=1.0 beta=1.5" {
		t.Fatalf("install: %s %s %+v", first.State, names(first), first.Failure)
	}
	if p := first.Packages[0]; !p.Requested || p.SHA256 == "" || p.Source != x.url || p.URL == "" || first.Packages[1].Requested {
		t.Errorf("packages are not traced: %+v", first.Packages)
	}
	if first.Tools["pip"] == "" || first.Platform.Interpreter == "" || first.Platform.Version == "" || first.Digest == "" || first.Files == 0 || len(first.Steps) != 2 {
		t.Errorf("record is not complete: %+v", first)
	}

	// What fails leaves the head as it was, and says why.
	for spec, want := range map[string]string{"nothere": "nothere", "broken": "no such device", "unbuilt": "no library zlib", "alpha==9": "alpha==9"} {
		failed := h.change(env.ID, envmgr.OpInstall, spec)
		if failed.State != envmgr.Failed || failed.Failure == nil || !strings.Contains(failed.Failure.Detail, want) {
			t.Errorf("%s: %s %+v", spec, failed.State, failed.Failure)
		}
		if _, head, err := h.environment.Service.Head(t.Context(), ada, env.ID); err != nil || head.ID != first.ID {
			t.Errorf("%s moved the head: %v %v", spec, head.ID, err)
		}
		h.noDebris(first.ID)
	}

	second := h.change(env.ID, envmgr.OpInstall, "alpha>=2")
	if names(second) != "alpha=2.0 beta=1.5" {
		t.Fatalf("upgrade: %s %+v", names(second), second.Failure)
	}
	if d := envmgr.Diff(first, second); len(d) != 1 || d[0].After.Version != "2.0" {
		t.Errorf("diff: %+v", d)
	}
	// beta is needed.
	if r := h.change(env.ID, envmgr.OpUninstall, "beta"); r.State != envmgr.Failed || !strings.Contains(r.Failure.Detail, "needs beta") {
		t.Errorf("uninstall of what is needed: %s %+v", r.State, r.Failure)
	}
	third := h.change(env.ID, envmgr.OpUninstall, "alpha")
	if names(third) != "beta=1.5" {
		t.Errorf("uninstall: %s %+v", names(third), third.Failure)
	}
	if e, err := h.environment.Service.Rollback(t.Context(), ada, env.ID, first.ID); err != nil || e.Head != first.ID {
		t.Fatalf("rollback: %+v %v", e, err)
	}
	if _, err := os.Stat(filepath.Join(h.environment.Prefixes.Path(first.ID), "bin", "python")); err != nil {
		t.Errorf("the prefix of the head is not there: %v", err)
	}
	lock := envmgr.LockOf(env, second)
	made, rev, err := h.environment.Service.Create(t.Context(), ada, envmgr.CreateRequest{Name: "again", Lock: &lock, IndexURL: x.url})
	if err != nil {
		t.Fatal(err)
	}
	if r := h.ready(rev); names(r) != names(second) || !r.Packages[0].Requested || r.Packages[1].Requested {
		t.Errorf("rebuilt %+v from a lock of %+v", r.Packages, second.Packages)
	}
	if err := h.environment.Service.Delete(t.Context(), ada, made.ID); err != nil {
		t.Error(err)
	}
}

// noDebris: only heads have directories.
func (h *environmentHost) noDebris(heads ...string) {
	h.t.Helper()
	if err := h.environment.Service.Collect(h.t.Context()); err != nil {
		h.t.Error(err)
	}
	entries, err := os.ReadDir(filepath.Join(h.cfg.DataDir, "environments"))
	if err != nil {
		h.t.Fatal(err)
	}
	for _, e := range entries {
		_, err := os.Stat(h.environment.Prefixes.Path(e.Name()))
		if (err == nil) != slices.Contains(heads, e.Name()) {
			h.t.Errorf("revision %s is there: %v, heads are %v", e.Name(), err == nil, heads)
		}
		inside, _ := os.ReadDir(filepath.Join(h.cfg.DataDir, "environments", e.Name()))
		for _, f := range inside {
			if f.Name() == "scratch" {
				h.t.Errorf("revision %s has a scratch directory left", e.Name())
			}
		}
	}
}

// sdist makes a source distribution whose setup runs some code.
func sdist(name, version, setup string) (string, []byte) {
	var b bytes.Buffer
	zipped := gzip.NewWriter(&b)
	archive := tar.NewWriter(zipped)
	for path, content := range map[string]string{
		"PKG-INFO":       "Metadata-Version: 1.0\nName: " + name + "\nVersion: " + version + "\n",
		"setup.py":       setup,
		"pyproject.toml": "[build-system]\nrequires = []\nbuild-backend = \"own\"\nbackend-path = [\".\"]\n",
		"own.py":         setup,
	} {
		if err := archive.WriteHeader(&tar.Header{Name: name + "-" + version + "/" + path, Mode: 0o644, Size: int64(len(content))}); err != nil {
			panic(err)
		}
		_, _ = archive.Write([]byte(content))
	}
	if err := errors.Join(archive.Close(), zipped.Close()); err != nil {
		panic(err)
	}
	return name + "-" + version + ".tar.gz", b.Bytes()
}

package runnerd

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"skerry.internal/envmgr"
	"skerry.internal/internal/format/depfile"
	"skerry.internal/sandbox/sandboxtest"
)

const rProgram = "/usr/bin/R"

// requireR skips, or fails where probes are required, without R and a compiler.
func requireR(t *testing.T) {
	t.Helper()
	for _, program := range []string{rProgram, "/usr/bin/gcc", "/usr/bin/make"} {
		if _, err := os.Stat(program); err != nil {
			if os.Getenv(sandboxtest.RequireProbesEnv) != "" {
				t.Fatal("run deploy/scripts/setup.sh: ", err)
			}
			t.Skip(err)
		}
	}
}

// rRepository is a tree like CRAN's, made by R itself.
type rRepository struct {
	t   *testing.T
	dir string
}

func newRRepository(t *testing.T) *rRepository {
	t.Helper()
	r := &rRepository{t, filepath.Join(t.TempDir(), "cran")}
	if err := os.MkdirAll(filepath.Join(r.dir, "src/contrib"), 0o755); err != nil {
		t.Fatal(err)
	}
	return r
}

// add makes a source package; files are by their path in it.
func (r *rRepository) add(name, version, imports string, files map[string]string) {
	r.t.Helper()
	description := "Package: " + name + "\nVersion: " + version + "\nTitle: Test\nDescription: Test.\nLicense: GPL-2\nAuthor: Nobody\nMaintainer: Nobody <a@b.example>\n"
	if imports != "" {
		description += "Imports: " + imports + "\n"
	}
	all := map[string]string{"DESCRIPTION": description}
	for path, content := range files {
		all[path] = content
	}
	var b bytes.Buffer
	zipped := gzip.NewWriter(&b)
	archive := tar.NewWriter(zipped)
	for path, content := range all {
		if err := archive.WriteHeader(&tar.Header{Name: name + "/" + path, Mode: 0o644, Size: int64(len(content)), ModTime: time.Unix(1e9, 0)}); err != nil {
			r.t.Fatal(err)
		}
		if _, err := archive.Write([]byte(content)); err != nil {
			r.t.Fatal(err)
		}
	}
	if err := errors.Join(archive.Close(), zipped.Close()); err != nil {
		r.t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(r.dir, "src/contrib", name+"_"+version+".tar.gz"), b.Bytes(), 0o644); err != nil {
		r.t.Fatal(err)
	}
}

func (r *rRepository) index() {
	r.t.Helper()
	out, err := exec.CommandContext(r.t.Context(), rProgram, "--vanilla", "--no-echo", "-e", `tools::write_PACKAGES(commandArgs(TRUE)[1], type = "source", latestOnly = FALSE)`,
		"--args", filepath.Join(r.dir, "src/contrib")).CombinedOutput()
	if err != nil {
		r.t.Fatalf("%v: %s", err, out)
	}
}

func (r *rRepository) serve() string {
	r.t.Helper()
	l, err := net.Listen("tcp", "127.0.0.2:0")
	if err != nil {
		r.t.Fatal(err)
	}
	server := &http.Server{Handler: http.FileServer(http.Dir(r.dir)), ReadHeaderTimeout: time.Minute}
	go func() { _ = server.Serve(l) }()
	r.t.Cleanup(func() { _ = server.Close() })
	return "http://" + l.Addr().String()
}

func rFiles(export, body string) map[string]string {
	return map[string]string{"NAMESPACE": "export(" + export + ")\n", "R/code.R": body}
}

func scienceRepository(t *testing.T) *rRepository {
	r := newRRepository(t)
	r.add("basal", "1.0", "", rFiles("one", "one <- function() 1\n"))
	r.add("upper", "1.0", "basal (>= 1.0)", map[string]string{"NAMESPACE": "importFrom(basal, one)\nexport(two)\n", "R/code.R": "two <- function() one() + 1\n"})
	r.add("incode", "0.3", "", map[string]string{"NAMESPACE": "useDynLib(incode)\nexport(three)\n", "R/code.R": "three <- function() .Call(\"three\", PACKAGE = \"incode\")\n",
		"src/code.c": "#include <Rinternals.h>\nSEXP three(void) { return ScalarInteger(3); }\n"})
	r.add("broken", "1.0", "", map[string]string{"NAMESPACE": "useDynLib(broken)\n", "R/code.R": "x <- 1\n", "src/code.c": "this is not a C\n"})
	r.add("unloadable", "1.0", "", map[string]string{"NAMESPACE": "export(x)\n", "R/code.R": "x <- 1\n.onLoad <- function(libname, pkgname) stop(\"no such device here\")\n"})
	r.index()
	return r
}

func TestREnvironment(t *testing.T) {
	t.Parallel()
	requireR(t)
	repository := scienceRepository(t)
	url := repository.serve()
	h := openEnvironmentHost(t, t.TempDir(), newIndex(t), func(c *Config) { c.Environments.CRAN = url }, nil)
	env, rev, err := h.environments.Create(t.Context(), ada, envmgr.CreateRequest{Name: "stats", Language: envmgr.R})
	if err != nil {
		t.Fatal(err)
	}
	h.ready(rev)
	install := func(packages ...string) envmgr.Revision { return h.changeR(env.ID, envmgr.OpInstall, packages...) }

	first := install("upper", "incode")
	if first.State != envmgr.Ready || names(first) != "basal=1.0 incode=0.3 upper=1.0" {
		t.Fatalf("%s %s %+v", first.State, names(first), first.Failure)
	}
	if p := first.Packages[2]; !p.Requested || p.SHA256 == "" || !strings.HasPrefix(p.URL, url) || first.Packages[0].Requested || first.Tools["R"] == "" || first.Platform.Version == "" {
		t.Errorf("not traced: %+v %v %+v", first.Packages, first.Tools, first.Platform)
	}
	for name, want := range map[string]string{"broken": "broken", "unloadable": "no such device here", "nothere": "in none of the repositories"} {
		r := install(name)
		if r.State != envmgr.Failed || !strings.Contains(r.Failure.Detail, want) {
			t.Errorf("%s: %s %+v", name, r.State, r.Failure)
		}
		if _, head, err := h.environments.Head(t.Context(), ada, env.ID); err != nil || head.ID != first.ID {
			t.Errorf("%s moved the head", name)
		}
		h.noDebris(first.ID)
	}
	run := h.start("ada", first.ID, 1, `R_LIBS=/opt/env/lib/R/library R --vanilla --no-echo -e 'cat(upper::two() + incode::three(), "\n")'`)
	if e := h.ended("ada", run); strings.TrimSpace(e.GetStdout().GetText()) != "5" {
		t.Errorf("%q %q", e.GetStdout().GetText(), e.GetStderr().GetText())
	}
	if r := h.changeR(env.ID, envmgr.OpUninstall, "basal"); r.State != envmgr.Failed || !strings.Contains(r.Failure.Detail, "needs basal") {
		t.Errorf("uninstall of what is needed: %s %+v", r.State, r.Failure)
	}
	second := h.changeR(env.ID, envmgr.OpUninstall, "upper")
	if names(second) != "basal=1.0 incode=0.3" {
		t.Errorf("%s %+v", names(second), second.Failure)
	}
	// The lock names the old version, also when there is a newer one.
	repository.add("basal", "2.0", "", rFiles("one", "one <- function() 100\n"))
	repository.index()
	lock := envmgr.LockOf(env, first)
	_, rev, err = h.environments.Create(t.Context(), ada, envmgr.CreateRequest{Name: "again", Lock: &lock})
	if err != nil {
		t.Fatal(err)
	}
	if r := h.await(rev); r.State != envmgr.Ready || names(r) != names(first) {
		t.Errorf("rebuilt %s: %+v", names(r), r.Failure)
	} else if p := r.Packages[0]; p.Requested || !r.Packages[2].Requested || p.SHA256 != first.Packages[0].SHA256 || !strings.HasPrefix(p.URL, url) {
		t.Errorf("rebuilt, and not traced: %+v", r.Packages)
	}
	if content, _, err := envmgr.Export(env, first, envmgr.FormatRenv); err != nil || !strings.Contains(string(content), `"Package": "incode"`) {
		t.Errorf("%s %v", content, err)
	}
}

func (h *environmentHost) changeR(env string, op envmgr.Operation, packages ...string) envmgr.Revision {
	h.t.Helper()
	_, rev, err := h.environments.Change(h.t.Context(), ada, envmgr.ChangeRequest{Environment: env, Operation: op, Packages: packages})
	if err != nil {
		h.t.Fatal(err)
	}
	return h.await(rev)
}

// Without network, from a directory that sandboxes see.
func TestREnvironmentOffline(t *testing.T) {
	t.Parallel()
	requireR(t)
	repository := scienceRepository(t)
	for dir := repository.dir; dir != "/tmp" && dir != "/"; dir = filepath.Dir(dir) { // sandbox users pass
		if err := os.Chmod(dir, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	h := openEnvironmentHost(t, t.TempDir(), newIndex(t), func(c *Config) {
		c.Environments.Offline, c.Environments.CRAN, c.Sandbox.ReadOnly = true, "file://"+repository.dir, []string{repository.dir}
	}, nil)
	env, rev, err := h.environments.Create(t.Context(), ada, envmgr.CreateRequest{Name: "stats", Language: envmgr.R})
	if err != nil {
		t.Fatal(err)
	}
	h.ready(rev)
	if r := h.changeR(env.ID, envmgr.OpInstall, "upper"); names(r) != "basal=1.0 upper=1.0" || len(r.Change.Sources.Hosts) != 0 {
		t.Errorf("%s %v %+v", names(r), r.Change.Sources.Hosts, r.Failure)
	} else if p := r.Packages[0]; p.SHA256 == "" || !strings.Contains(p.Source, repository.dir) || p.Requested || !r.Packages[1].Requested {
		t.Errorf("not traced: %+v", r.Packages)
	}
}

func TestRenvLockInstallsArchivedVersions(t *testing.T) {
	t.Parallel()
	requireR(t)
	repository := newRRepository(t)
	repository.add("basal", "1.0", "", rFiles("one", "one <- function() 1\n"))
	contrib := filepath.Join(repository.dir, "src/contrib")
	if err := errors.Join(os.MkdirAll(contrib+"/Archive/basal", 0o755), os.Rename(contrib+"/basal_1.0.tar.gz", contrib+"/Archive/basal/basal_1.0.tar.gz")); err != nil {
		t.Fatal(err)
	}
	repository.add("upper", "1.0", "basal", rFiles("two", "two <- function() 2\n"))
	repository.index()
	url := repository.serve()
	h := openEnvironmentHost(t, t.TempDir(), newIndex(t), func(c *Config) { c.Environments.CRAN = url }, nil)
	create := func(req envmgr.CreateRequest) (envmgr.Environment, envmgr.Revision) {
		env, rev, err := h.environments.Create(t.Context(), ada, req)
		if err != nil {
			t.Fatal(err)
		}
		if rev = h.ready(rev); names(rev) != "basal=1.0 upper=1.0" || len(rev.Change.Sources.SiteHosts) != 1 {
			t.Fatalf("%s: %s %+v", req.Name, names(rev), rev.Change.Sources)
		}
		return env, rev
	}
	env, rev := create(envmgr.CreateRequest{Name: "first", Language: envmgr.R, Manager: "cran", Packages: []string{"upper", "basal==1.0"}})
	text, name, err := envmgr.Export(env, rev, envmgr.FormatRenv)
	if err != nil || !strings.Contains(string(text), `"URL": "`+url+`"`) {
		t.Fatalf("%s %v", text, err)
	}
	file, err := depfile.Parse(name, func(string) ([]byte, error) { return text, nil })
	if err != nil {
		t.Fatal(err)
	}
	create(envmgr.CreateRequest{Name: "again", File: file})
}

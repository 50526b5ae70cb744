package runnerd

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/envmgr"
	"skerry.internal/internal/format/depfile"
	"skerry.internal/internal/testkit/rtest"
)

func rFiles(export, body string) map[string]string {
	return map[string]string{"NAMESPACE": "export(" + export + ")\n", "R/code.R": body}
}

func scienceRepository(t *testing.T) *rtest.Repository {
	r := rtest.New(t)
	r.Add("basal", "1.0", "", rFiles("one", "one <- function() 1\n"))
	r.Add("upper", "1.0", "basal (>= 1.0)", map[string]string{"NAMESPACE": "importFrom(basal, one)\nexport(two)\n", "R/code.R": "two <- function() one() + 1\n"})
	r.Add("incode", "0.3", "", map[string]string{"NAMESPACE": "useDynLib(incode)\nexport(three)\n", "R/code.R": "three <- function() .Call(\"three\", PACKAGE = \"incode\")\n",
		"src/code.c": "#include <Rinternals.h>\nSEXP three(void) { return ScalarInteger(3); }\n"})
	r.Add("broken", "1.0", "", map[string]string{"NAMESPACE": "useDynLib(broken)\n", "R/code.R": "x <- 1\n", "src/code.c": "this is not a C\n"})
	r.Add("unloadable", "1.0", "", map[string]string{"NAMESPACE": "export(x)\n", "R/code.R": "x <- 1\n.onLoad <- function(libname, pkgname) stop(\"no such device here\")\n"})
	r.Index()
	return r
}

//skerry:test needs=r
func TestREnvironment(t *testing.T) {
	t.Parallel()
	rtest.Require(t)
	repository := scienceRepository(t)
	url := repository.Serve()
	h := openEnvironmentHost(t, t.TempDir(), newIndex(t), func(c *Config) { c.Environments.CRAN = url }, nil)
	env, rev, err := h.environment.Service.Create(t.Context(), ada, envmgr.CreateRequest{Name: "stats", Language: envmgr.R})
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
		if _, head, err := h.environment.Service.Head(t.Context(), ada, env.ID); err != nil || head.ID != first.ID {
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
	repository.Add("basal", "2.0", "", rFiles("one", "one <- function() 100\n"))
	repository.Index()
	lock := envmgr.LockOf(env, first)
	_, rev, err = h.environment.Service.Create(t.Context(), ada, envmgr.CreateRequest{Name: "again", Lock: &lock})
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
	_, rev, err := h.environment.Service.Change(h.t.Context(), ada, envmgr.ChangeRequest{Environment: env, Operation: op, Packages: packages})
	if err != nil {
		h.t.Fatal(err)
	}
	return h.await(rev)
}

// Without network, from a directory that sandboxes see.
//
//skerry:test needs=r
func TestREnvironmentOffline(t *testing.T) {
	t.Parallel()
	rtest.Require(t)
	repository := scienceRepository(t)
	for dir := repository.Dir; dir != "/tmp" && dir != "/"; dir = filepath.Dir(dir) { // sandbox users pass
		if err := os.Chmod(dir, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	h := openEnvironmentHost(t, t.TempDir(), newIndex(t), func(c *Config) {
		c.Environments.Offline, c.Environments.CRAN, c.Sandbox.ReadOnly = true, "file://"+repository.Dir, []string{repository.Dir}
	}, nil)
	env, rev, err := h.environment.Service.Create(t.Context(), ada, envmgr.CreateRequest{Name: "stats", Language: envmgr.R})
	if err != nil {
		t.Fatal(err)
	}
	h.ready(rev)
	if r := h.changeR(env.ID, envmgr.OpInstall, "upper"); names(r) != "basal=1.0 upper=1.0" || len(r.Change.Sources.Hosts) != 0 {
		t.Errorf("%s %v %+v", names(r), r.Change.Sources.Hosts, r.Failure)
	} else if p := r.Packages[0]; p.SHA256 == "" || !strings.Contains(p.Source, repository.Dir) || p.Requested || !r.Packages[1].Requested {
		t.Errorf("not traced: %+v", r.Packages)
	}
}

//skerry:test needs=r
func TestRenvLockInstallsArchivedVersions(t *testing.T) {
	t.Parallel()
	rtest.Require(t)
	repository := rtest.New(t)
	repository.Add("basal", "1.0", "", rFiles("one", "one <- function() 1\n"))
	contrib := filepath.Join(repository.Dir, "src/contrib")
	if err := errors.Join(os.MkdirAll(contrib+"/Archive/basal", 0o755), os.Rename(contrib+"/basal_1.0.tar.gz", contrib+"/Archive/basal/basal_1.0.tar.gz")); err != nil {
		t.Fatal(err)
	}
	repository.Add("upper", "1.0", "basal", rFiles("two", "two <- function() 2\n"))
	repository.Index()
	url := repository.Serve()
	h := openEnvironmentHost(t, t.TempDir(), newIndex(t), func(c *Config) { c.Environments.CRAN = url }, nil)
	create := func(req envmgr.CreateRequest) (envmgr.Environment, envmgr.Revision) {
		env, rev, err := h.environment.Service.Create(t.Context(), ada, req)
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

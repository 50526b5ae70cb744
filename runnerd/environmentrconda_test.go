package runnerd

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/envmgr"
	"skerry.internal/envmgr/envmgrtest"
	"skerry.internal/internal/format/depfile"
	"skerry.internal/internal/testkit/rtest"
)

func condaR(t *testing.T, version string) envmgrtest.Package {
	t.Helper()
	return envmgrtest.Package{Name: "r-base", Version: version, Binary: true, Files: rtest.CondaFiles(t)}
}

// condaLibrary is a package of one shared library.
func condaLibrary(t *testing.T, version string) envmgrtest.Package {
	t.Helper()
	name := "libnum.so." + version
	cc := exec.CommandContext(t.Context(), "gcc", "-shared", "-Wl,-soname,"+name, "-xc", "-", "-o", filepath.Join(t.TempDir(), name))
	cc.Stdin = strings.NewReader("int num(void) { return 3; }")
	err := cc.Run()
	content, missing := os.ReadFile(cc.Args[len(cc.Args)-1])
	if err := errors.Join(err, missing); err != nil {
		t.Fatal(err)
	}
	return envmgrtest.Package{Name: "num", Version: version, Binary: true, Files: map[string]string{"lib/" + name: string(content)}}
}

// condaRPackage is an R package without code, as conda has it.
func condaRPackage(t *testing.T, name, version string, depends ...string) envmgrtest.Package {
	t.Helper()
	r, library := rtest.New(t), t.TempDir()
	r.Add(name, version, "", nil)
	rtest.Eval(t, `a <- commandArgs(TRUE); install.packages(a[1], a[2], repos = NULL, INSTALL_opts = "--no-test-load")`, r.Path(name+"_"+version+".tar.gz"), library)
	p := envmgrtest.Package{Name: "r-" + name, Version: version, Depends: append(depends, "r-base"), Files: map[string]string{}}
	for _, file := range []string{"DESCRIPTION", "NAMESPACE", "Meta/package.rds", "Meta/nsInfo.rds"} {
		content, err := os.ReadFile(filepath.Join(library, name, file))
		if err != nil {
			t.Fatal(err)
		}
		p.Files["lib/R/library/"+name+"/"+file] = string(content)
	}
	return p
}

// newCondaRHost has a channel, but no R of its own.
func newCondaRHost(t *testing.T, change func(*Config)) *condaHost {
	t.Helper()
	rtest.Require(t)
	envmgrtest.RequireRattler(t)
	c := envmgrtest.NewChannel(t)
	return &condaHost{openEnvironmentHost(t, t.TempDir(), newIndex(t), func(cfg *Config) {
		cfg.Environments.Rattler, cfg.Environments.AllowChannels, cfg.Sandbox.ReadOnly = envmgrtest.RattlerDir, []string{c.URL}, []string{testTools}
		cfg.Environments.R = "/usr/bin/no-R"
		change(cfg)
	}, nil), c}
}

func (h *condaHost) cran(env string, op envmgr.Operation, packages ...string) envmgr.Revision {
	h.t.Helper()
	_, rev, err := h.environment.Service.Change(h.t.Context(), ada, envmgr.ChangeRequest{Environment: env, Manager: "cran", Operation: op, Packages: packages})
	if err != nil {
		h.t.Fatal(err)
	}
	return h.await(rev)
}

func wantPackages(t *testing.T, r envmgr.Revision, want string) {
	t.Helper()
	if names(r) != want {
		t.Fatalf("got %q, want %q: %+v", names(r), want, r.Failure)
	}
}

//skerry:test alone needs=r,rattler
func TestREnvironmentAboveConda(t *testing.T) {
	t.Parallel()
	h := newCondaRHost(t, func(c *Config) {
		r := scienceRepository(t)
		r.Add("user", "1.0", "lower (>= 1.0)", map[string]string{"NAMESPACE": "useDynLib(user)\n", "src/a.c": "int num(void);\nint use(void) { return num(); }\n",
			"src/Makevars": "PKG_LIBS = /opt/env/lib/libnum.so.1 -Wl,-rpath,/opt/env/lib\n"})
		r.Add("lower", "3.0", "", nil)
		r.Index()
		c.Environments.CRAN = r.Serve()
	})
	h.channel.Add(condaR(t, "4.2.2"), condaR(t, "9.0.0"), condaRPackage(t, "lower", "1.0"), condaRPackage(t, "lower", "0.5"),
		condaLibrary(t, "1"), condaLibrary(t, "2"), envmgrtest.Package{Name: "bundle", Version: "1", Depends: []string{"r-lower", "num 1"}})
	base, _ := h.make(envmgr.CreateRequest{Name: "base", Language: envmgr.R, Manager: "conda", Packages: []string{"r-base=4.2", "bundle"}})
	env, first, err := h.environment.Service.Create(t.Context(), ada, envmgr.CreateRequest{Name: "mine", Base: base.ID, Manager: "cran", Packages: []string{"user", "incode"}})
	if err != nil {
		t.Fatal(err)
	}
	first = h.await(first)
	wantPackages(t, first, "bundle=1 num=1 r-base=4.2.2 r-lower=1.0 incode=0.3 user=1.0")
	if p := first.Packages[4]; env.Manager != "conda" || p.Manager != "cran" || p.SHA256 == "" || !p.Requested || first.Platform.Interpreter != "" || first.Platform.Version == "" {
		t.Errorf("%+v %+v", p, first.Platform)
	}

	// conda keeps what the layer needs.
	second := h.by("conda", env.ID, envmgr.OpUninstall, "bundle")
	wantPackages(t, second, "num=1 r-base=4.2.2 r-lower=1.0 incode=0.3 user=1.0")
	h.refuses(env.ID, second, "conda", envmgr.OpUninstall, "r-lower", "user: needs lower")
	h.refuses(env.ID, second, "conda", envmgr.OpInstall, "r-lower=0.5", "user: needs lower (>= 1.0)")
	h.refuses(env.ID, second, "conda", envmgr.OpInstall, "r-base=9", "cran installed incode, user for R 4.2")
	h.refuses(env.ID, second, "conda", envmgr.OpInstall, "num=2", "user: needs libnum.so.1")
	h.refuses(env.ID, second, "cran", envmgr.OpUninstall, "lower", "is conda's")

	// The layer hides conda's package until a change names that.
	hiding := h.cran(env.ID, envmgr.OpInstall, "lower")
	wantPackages(t, hiding, "num=1 r-base=4.2.2 r-lower=1.0 incode=0.3 lower=3.0 user=1.0")
	run := h.start("ada", hiding.ID, 1, "R_LIBS="+envmgr.Variables(env)["R_LIBS"]+` R -s -e 'cat(incode::three(), format(packageVersion("lower")))'`)
	if e := h.ended("ada", run); e.GetStdout().GetText() != "3 3.0" {
		t.Errorf("%q %q", e.GetStdout().GetText(), e.GetStderr().GetText())
	}
	wantPackages(t, h.by("conda", env.ID, envmgr.OpInstall, "r-lower"), names(second))
	wantPackages(t, h.changeR(env.ID, envmgr.OpUninstall, "user"), "num=1 r-base=4.2.2 r-lower=1.0 incode=0.3")

	// A rollback restores the layer, and later changes build on it.
	if _, err := h.environment.Service.Rollback(t.Context(), ada, env.ID, hiding.ID); err != nil {
		t.Fatal(err)
	}
	wantPackages(t, h.changeR(env.ID, envmgr.OpUninstall, "lower"), names(second))

	lock := envmgr.LockOf(env, second)
	_, again := h.make(envmgr.CreateRequest{Name: "again", Lock: &lock})
	wantPackages(t, again, names(second))
	if p := again.Packages[3]; p != second.Packages[3] || again.Platform != second.Platform {
		t.Errorf("rebuilt %+v on %+v", p, again.Platform)
	}
	for _, format := range []string{envmgr.FormatRenv, envmgr.FormatEnvironment, envmgr.FormatExplicit} {
		if text, _, err := envmgr.Export(env, second, format); err == nil {
			t.Errorf("%s leaves out a layer: %s", format, text)
		}
	}
}

func renvFile(t *testing.T, text string) *depfile.File {
	t.Helper()
	f, err := depfile.Parse("renv.lock", func(string) ([]byte, error) { return []byte(text), nil })
	if err != nil {
		t.Fatal(err)
	}
	return f
}

//skerry:test alone needs=r,rattler
func TestRenvLockGetsItsRAndBioconductor(t *testing.T) {
	t.Parallel()
	h := newCondaRHost(t, func(c *Config) {
		mirror := rtest.New(t)
		old := mirror.Below("packages/3.1/bioc")
		old.Add("soft", "1.1", "", nil)
		old.Add("later", "1.1", "", nil)
		old.Index()
		c.Environments.Bioconductor = mirror.Serve()
	})
	minor := rtest.Eval(t, `cat(format(getRversion()[1, 1:2]))`)
	h.channel.Add(condaR(t, minor+".7"), condaR(t, minor+".8"), condaR(t, "9.0.0"))
	lock := func(r string) *depfile.File {
		return renvFile(t, fmt.Sprintf(`{"R": {"Version": %q}, "Bioconductor": {"Version": "3.1"}, "Packages": {"soft": {"Version": "1.1", "Source": "Bioconductor"}}}`, r))
	}
	env, made := h.make(envmgr.CreateRequest{Name: "exact", File: lock(minor + ".7")})
	wantPackages(t, made, "r-base="+minor+".7 soft=1.1")
	later := h.cran(env.ID, envmgr.OpInstall, "later")
	wantPackages(t, later, "r-base="+minor+".7 later=1.1 soft=1.1")

	text, _, err := envmgr.Export(env, later, envmgr.FormatRenv)
	if err != nil {
		t.Fatal(err)
	}
	exported := renvFile(t, string(text))
	if exported.R != later.Platform.Version || !maps.Equal(exported.Variables, lock(minor).Variables) {
		t.Errorf("%s", text)
	}
	_, again := h.make(envmgr.CreateRequest{Name: "other patch", File: exported})
	wantPackages(t, again, "r-base="+minor+".8 later=1.1 soft=1.1")

	_, rev, err := h.environment.Service.Change(t.Context(), ada, envmgr.ChangeRequest{Environment: env.ID, Operation: envmgr.OpInstall, File: lock("9.0.0")})
	if err != nil {
		t.Fatal(err)
	}
	if r := h.await(rev); r.State != envmgr.Failed || !strings.Contains(r.Failure.Detail, "is for R 9.0.0") {
		t.Errorf("%s %+v", r.State, r.Failure)
	}
	_, _, err = h.environment.Service.Create(t.Context(), ada, envmgr.CreateRequest{Name: "host", Manager: "cran", File: lock("9.0.0")})
	if refused := new(envmgr.Error); !errors.As(err, &refused) || !strings.Contains(refused.Remedy, "leave out the manager") {
		t.Error(err)
	}

	// Without the layer, R can move. The release does not follow it.
	h.ready(h.changeR(env.ID, envmgr.OpUninstall, "soft", "later"))
	if moved := h.ready(h.by("conda", env.ID, envmgr.OpInstall, "r-base=9")); len(moved.Declared) > 0 {
		t.Error(moved.Declared)
	}
}

package runnerd

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/envmgr"
	"skerry.internal/envmgr/envmgrtest"
)

// condaHost is a daemon with py-rattler, a channel and a package index.
type condaHost struct {
	*environmentHost
	channel *envmgrtest.Channel
}

func newCondaHost(t *testing.T) *condaHost {
	t.Helper()
	envmgrtest.RequireRattler(t)
	c, x := envmgrtest.NewChannel(t), newIndex(t)
	h := openEnvironmentHost(t, t.TempDir(), x, func(cfg *Config) {
		cfg.Environments.Rattler, cfg.Environments.AllowChannels, cfg.Sandbox.ReadOnly = envmgrtest.RattlerDir, []string{c.URL}, []string{filepath.Dir(envmgrtest.RattlerDir)}
	}, nil)
	return &condaHost{h, c}
}

func (h *condaHost) make(req envmgr.CreateRequest) (envmgr.Environment, envmgr.Revision) {
	h.t.Helper()
	req.Channels = []string{h.channel.URL}
	e, rev, err := h.environment.Service.Create(h.t.Context(), ada, req)
	if err != nil {
		h.t.Fatal(err)
	}
	return e, h.ready(rev)
}

func (h *condaHost) by(manager, env string, op envmgr.Operation, packages ...string) envmgr.Revision {
	h.t.Helper()
	req := envmgr.ChangeRequest{Environment: env, Manager: manager, Operation: op, Packages: packages}
	if op == envmgr.OpInstall && manager == "conda" {
		req.Channels = []string{h.channel.URL}
	} else if op == envmgr.OpInstall {
		req.IndexURL = h.index.url
	}
	_, rev, err := h.environment.Service.Change(h.t.Context(), ada, req)
	if err != nil {
		h.t.Fatal(err)
	}
	return h.await(rev)
}

func (h *condaHost) refuses(env string, head envmgr.Revision, manager string, op envmgr.Operation, spec, want string) {
	h.t.Helper()
	r := h.by(manager, env, op, spec)
	if r.State != envmgr.Failed || !strings.Contains(r.Failure.Detail, want) || r.Failure.Remedy == "" {
		h.t.Errorf("%s %s: %s %+v", op, spec, r.State, r.Failure)
	}
	if _, now, err := h.environment.Service.Head(h.t.Context(), ada, env); err != nil || now.ID != head.ID {
		h.t.Errorf("%s %s moved the head: %v %v", op, spec, now.ID, err)
	}
}

func scienceChannel(t *testing.T, c *envmgrtest.Channel) envmgrtest.Package {
	python := envmgrtest.Interpreter(t)
	cut := envmgrtest.Package{Name: "cut", Version: "1.0", Files: map[string]string{"share/cut": strings.Repeat("0123456789", 1000)}}
	c.Add(python, envmgrtest.Module("alpha", "1.0", "VALUE = 1\n", "beta >=1"), envmgrtest.Module("alpha", "2.0", "VALUE = 2\n", "beta >=1"), cut,
		envmgrtest.Package{Name: "beta", Version: "1.5", Binary: true, Files: map[string]string{"share/beta": "at " + envmgrtest.Placeholder + "/share\n",
			"lib/beta.so": "\x7fELF\x00" + envmgrtest.Placeholder + "/lib\x00end"}},
		envmgrtest.Package{Name: "scripted", Version: "1.0", Files: map[string]string{"share/scripted": "", "bin/.scripted-post-link.sh": "#!/bin/sh\necho made >$PREFIX/share/made\n"}},
		envmgrtest.Package{Name: "failing", Version: "1.0", Files: map[string]string{"share/failing": "", "bin/.failing-post-link.sh": "#!/bin/sh\nexit 3\n"}},
		envmgrtest.Package{Name: "lost", Version: "1.0", Depends: []string{"nowhere >=1"}}, envmgrtest.Module("broken", "1.0", "raise ImportError('no such device')\n"),
		envmgrtest.Package{Name: "r-base", Version: "4.3.1", Binary: true, Files: map[string]string{"bin/R": "#!/bin/sh\necho R version 4.3.1 at " + envmgrtest.Placeholder + "\n"}})
	c.Cut(cut)
	return python
}

// A conda environment's whole life, by py-rattler, with pip above it.
//
//skerry:test alone needs=rattler
func TestCondaEnvironment(t *testing.T) {
	t.Parallel()
	h := newCondaHost(t)
	version := "python=" + scienceChannel(t, h.channel).Version
	env, made := h.make(envmgr.CreateRequest{Name: "science", Language: envmgr.Python, Manager: "conda"})
	if names(made) != version || made.Platform.Interpreter != "" || !strings.HasPrefix(version, "python="+made.Platform.Version[:4]) || made.Tools["rattler"] == "" {
		t.Fatalf("%s %+v %v", names(made), made.Platform, made.Tools)
	}
	first := h.by("conda", env.ID, envmgr.OpInstall, "alpha=1.0", "scripted")
	if first.State != envmgr.Ready || names(first) != "alpha=1.0 beta=1.5 "+version+" scripted=1.0" {
		t.Fatalf("install: %s %s %+v", first.State, names(first), first.Failure)
	}
	if p := first.Packages[1]; p.Requested || !first.Packages[0].Requested || p.SHA256 == "" || p.Build != "0" || p.Source != h.channel.URL || !strings.HasPrefix(p.URL, h.channel.URL) {
		t.Errorf("not traced: %+v", first.Packages)
	}
	for file, want := range map[string]string{"share/beta": "at /opt/env/share\n", "share/made": "made\n", "lib/beta.so": "\x7fELF\x00/opt/env/lib\x00end"} {
		b, err := os.ReadFile(filepath.Join(h.environment.Prefixes.Path(first.ID), file))
		if got := string(b); err != nil || !strings.HasPrefix(got, strings.TrimSuffix(want, "\x00end")) || strings.Contains(got, "placeholder") {
			t.Errorf("%s: %q %v", file, got, err)
		}
	}
	for spec, want := range map[string]string{"lost": "nowhere", "cut": "cut-1.0-0", "broken": "no such device", "failing": "failing: its script"} {
		h.refuses(env.ID, first, "conda", envmgr.OpInstall, spec, want)
	}
	_, rev, err := h.environment.Service.Change(t.Context(), ada, envmgr.ChangeRequest{Environment: env.ID, Operation: envmgr.OpInstall, Packages: []string{"failing"}, Channels: []string{h.channel.URL}, OnlyBinary: true})
	if err != nil {
		t.Fatal(err)
	}
	if r := h.await(rev); r.State != envmgr.Failed || !strings.Contains(r.Failure.Detail, "has a script") { // which did not run
		t.Errorf("only_binary: %s %+v", r.State, r.Failure)
	}
	h.noDebris(first.ID)

	// pip sees what conda installed, and leaves it alone.
	h.index.add(wheel("gamma", "3.0", "import alpha\nVALUE = alpha.VALUE + 2\n", "alpha>=1"))
	h.index.add(wheel("alpha", "9.0", ""))
	above := h.by("pip", env.ID, envmgr.OpInstall, "gamma")
	if above.State != envmgr.Ready || names(above) != names(first)+" gamma=3.0" || above.Packages[4].Manager != "pip" {
		t.Fatalf("pip above conda: %s %+v", names(above), above.Failure)
	}
	h.refuses(env.ID, above, "pip", envmgr.OpInstall, "alpha>=10", "alpha")
	h.refuses(env.ID, above, "pip", envmgr.OpUninstall, "alpha", "is conda's")
	h.refuses(env.ID, above, "conda", envmgr.OpUninstall, "beta", "alpha needs beta")
	h.refuses(env.ID, above, "conda", envmgr.OpUninstall, "alpha", "gamma: needs alpha")

	// A lock has both layers, and an upgrade of the lower one leaves the upper.
	lock := envmgr.LockOf(env, above)
	_, again := h.make(envmgr.CreateRequest{Name: "again", Lock: &lock, IndexURL: h.index.url})
	if names(again) != names(above) || again.Packages[1].SHA256 != above.Packages[1].SHA256 || again.Packages[1].Requested || !again.Packages[0].Requested {
		t.Errorf("rebuilt %+v", again.Packages)
	}
	second := h.by("conda", env.ID, envmgr.OpInstall, "alpha>=2")
	if names(second) != strings.Replace(names(above), "alpha=1.0", "alpha=2.0", 1) {
		t.Errorf("upgrade: %s %+v", names(second), second.Failure)
	}
	if e := h.ended("ada", h.start("ada", second.ID, 1, `python -c 'import gamma; print(gamma.VALUE)'`)); e.GetStdout().GetText() != "4\n" {
		t.Errorf("%q %q", e.GetStdout().GetText(), e.GetStderr().GetText())
	}
	if _, _, err := envmgr.Export(env, second, envmgr.FormatExplicit); err == nil {
		t.Error("an explicit list left out the pip layer")
	}
	lower := second
	lower.Packages = second.Packages[:4] // conda's
	text, name, err := envmgr.Export(env, lower, envmgr.FormatExplicit)
	if err != nil || name != "conda-explicit.txt" || !strings.HasPrefix(string(text), "@EXPLICIT\n"+h.channel.URL+"/noarch/alpha-2.0-0.conda#sha256:") || strings.Count(string(text), "\n") != 5 {
		t.Errorf("%s %v", text, err)
	}
	if third := h.by("conda", env.ID, envmgr.OpUninstall, "scripted"); names(third) != strings.Replace(names(second), " scripted=1.0", "", 1) {
		t.Errorf("uninstall: %s %+v", names(third), third.Failure)
	}
	_, r := h.make(envmgr.CreateRequest{Name: "stats", Language: envmgr.R, Manager: "conda"})
	if names(r) != "r-base=4.3.1" || r.Platform.Version != "4.3.1" {
		t.Errorf("R: %+v", r)
	}
}

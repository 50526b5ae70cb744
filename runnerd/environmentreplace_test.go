package runnerd

import (
	"strings"
	"testing"

	"skerry.internal/envmgr"
	"skerry.internal/envmgr/envmgrtest"
	"skerry.internal/internal/format/depfile"
	"skerry.internal/internal/testkit/suitetest"
)

func (h *condaHost) fromText(name, text string) (envmgr.Environment, envmgr.Revision) {
	h.t.Helper()
	f, err := depfile.Parse("environment.yml", func(string) ([]byte, error) { return []byte(text), nil })
	if err != nil {
		h.t.Fatal(err)
	}
	return h.make(envmgr.CreateRequest{Name: name, File: f, IndexURL: h.index.url})
}

//skerry:test alone needs=micromamba,packages,rattler
func TestCondaPackageIsReplacedByPip(t *testing.T) {
	t.Parallel()
	c, x := realCondaSources(t)
	h := openCondaTool(t, t.TempDir(), "micromamba", c, x)
	const version = `python -c 'import six; print(six.__version__)'; `
	env, first := h.fromText("mixed", "dependencies:\n- python=3.11\n- python-dateutil\n- pip: [six==1.16.0]\nvariables: {MODE: 1, OMP_NUM_THREADS: 7, HOME: /x}")
	h.prints(first, version+`python -c 'import dateutil.parser'; pip list 2>&1 | grep -c ^six`, "1.16.0\n1")

	// conda's changes leave pip's six alone, and its own returns when pip's is removed.
	next := h.ready(h.by("conda", env.ID, envmgr.OpInstall, "tqdm"))
	h.prints(next, version, "1.16.0")
	if v := envmgr.CommandVariables(env, next); v["MODE"] != "1" || v["OMP_NUM_THREADS"] != "7" || v["HOME"] != "" {
		t.Errorf("variables: %q", v)
	}
	h.refuses(env.ID, next, "conda", envmgr.OpInstall, "six", "six==1.16.0")
	h.prints(h.ready(h.by("pip", env.ID, envmgr.OpUninstall, "six")), version+"ls /opt/env/.skerry-replaced", "1.17.0")

	// A dependency replaces conda's too, even setuptools, which has no RECORD.
	x.add(wheel("old", "1.0", "", "six<1.17", "setuptools<80"))
	h.prints(h.ready(h.by("pip", env.ID, envmgr.OpInstall, "old")), version+`python -c 'import setuptools; print(setuptools.__version__)'`, "1.16.0\n79.0.1")
	last := h.ready(h.by("conda", env.ID, envmgr.OpUninstall, "python-dateutil"))
	h.prints(last, version, "1.16.0")

	lock := envmgr.LockOf(env, first)
	_, again := h.make(envmgr.CreateRequest{Name: "locked", Lock: &lock, IndexURL: x.url})
	if names(again) != names(first) || again.Declared["MODE"] != "1" {
		t.Errorf("rebuilt %s with %q", names(again), again.Declared)
	}
	if suitetest.Long() {
		text, _, err := envmgr.Export(env, first, envmgr.FormatEnvironment)
		if err != nil {
			t.Fatal(err)
		}
		if _, again = h.fromText("exported", strings.ReplaceAll(string(text), "conda-forge", c.URL)); names(again) != names(first) || again.Declared["MODE"] != "1" {
			t.Errorf("imported %s with %q", names(again), again.Declared)
		}
	}
}

//skerry:test needs=micromamba,rattler
func TestCondaFallsBackToFlexiblePriority(t *testing.T) {
	t.Parallel()
	for _, tool := range condaTools() {
		t.Run(tool, func(t *testing.T) {
			first, second := envmgrtest.NewChannel(t), envmgrtest.NewChannel(t)
			first.Add(tinyR, envmgrtest.Package{Name: "lib", Version: "1"})
			second.Add(envmgrtest.Package{Name: "lib", Version: "2"}, envmgrtest.Package{Name: "app", Version: "1", Depends: []string{"lib >=2"}})
			h := openCondaTool(t, t.TempDir(), tool, first, newIndex(t), second.URL)
			_, r, err := h.environment.Service.Create(t.Context(), ada, envmgr.CreateRequest{Name: "e", Language: envmgr.R, Manager: "conda", Packages: []string{"app"}, Channels: []string{first.URL, second.URL}})
			if err != nil {
				t.Fatal(err)
			}
			if got := names(h.ready(r)); got != "app=1 lib=2 r-base=4.3.1" {
				t.Error(got)
			}
		})
	}
}

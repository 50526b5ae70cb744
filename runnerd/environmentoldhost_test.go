package runnerd

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"skerry.internal/envmgr"
	"skerry.internal/envmgr/envmgrtest"
	"skerry.internal/internal/testkit/tooltest"
)

// testTools has what deploy/scripts/setup.sh installs.
const testTools = "/opt/skerry-tools"

// compilerOutsideUsr returns the directory that an admin must add to sandbox.read_only, if the host's gcc is
// a link or a script that leads out of /usr.
var compilerOutsideUsr = sync.OnceValue(func() []string {
	libgcc, err := exec.Command("gcc", "-print-libgcc-file-name").Output()
	prefix, _, found := strings.Cut(filepath.Clean(string(libgcc)), "/lib/gcc/")
	if err != nil || !found || strings.HasPrefix(prefix+"/", "/usr/") {
		return nil
	}
	return []string{prefix}
})

func testTool(t *testing.T, name string) string {
	t.Helper()
	if tool, _, _ := strings.Cut(name, "/"); tool != "conda" { // only the suite load uses conda, and installs it
		tooltest.Require(t, tool)
	}
	path := filepath.Join(testTools, name)
	if _, err := os.Stat(path); err != nil {
		if os.Getenv("SKERRY_REQUIRE_PROBES") != "" {
			t.Fatal(err)
		}
		t.Skip(err)
	}
	return path
}

//skerry:test needs=python3.6
func TestOldestPipEnvironment(t *testing.T) {
	t.Parallel()
	checkPipEnvironment(t, "3.6", "21.3")
}

//skerry:test needs=python3.15
func TestNewestPipEnvironment(t *testing.T) {
	t.Parallel()
	checkPipEnvironment(t, "3.15", "")
}

// checkPipEnvironment uses a version of Python as the host's. pip is the start of its pip's version.
func checkPipEnvironment(t *testing.T, python, pip string) {
	x := newIndex(t)
	x.add(wheel("alpha", "1.0", "import be_ta\n", "be-ta>=1"))
	x.add(wheel("alpha", "2.0", "", "be-ta>=9"))
	x.add(wheel("be_ta", "1.5", ""))
	h := openEnvironmentHost(t, t.TempDir(), x, func(cfg *Config) {
		cfg.Environments.Python, cfg.Sandbox.ReadOnly = testTool(t, "python"+python+"/bin/python"), []string{testTools}
	}, nil)
	env := h.create("old")
	r := h.ready(h.change(env.ID, envmgr.OpInstall, "alpha"))
	if names(r) != "alpha=1.0 be-ta=1.5" || !strings.HasPrefix(r.Tools["pip"], pip) || !strings.HasPrefix(r.Platform.Version, python+".") {
		t.Fatalf("%s by %v on %v", names(r), r.Tools, r.Platform)
	}
	for i, file := range []string{"alpha-1.0-py3-none-any.whl", "be_ta-1.5-py3-none-any.whl"} {
		if p := r.Packages[i]; p.SHA256 != x.digest(file) || !strings.HasSuffix(p.URL, file) || p.Requested != (i == 0) {
			t.Errorf("not traced: %+v", p)
		}
	}
	if r := h.ready(h.change(env.ID, envmgr.OpUninstall, "alpha")); names(r) != "be-ta=1.5" {
		t.Errorf("after the uninstall: %s", names(r))
	}
}

//skerry:test alone needs=micromamba
func TestCondaWithoutHostPython(t *testing.T) {
	t.Parallel()
	c := envmgrtest.NewChannel(t)
	python := scienceChannel(t, c)
	c.Add(envmgrtest.Package{Name: "pip", Version: "1"}) // micromamba adds it to Python
	h := &condaHost{openEnvironmentHost(t, t.TempDir(), newIndex(t), func(cfg *Config) {
		cfg.Environments.Python, cfg.Environments.Conda = "/usr/bin/no-python", testTool(t, "micromamba/bin/micromamba")
		cfg.Environments.AllowChannels, cfg.Sandbox.ReadOnly = []string{c.URL}, []string{testTools}
	}, nil), c}
	for language, want := range map[envmgr.Language]string{envmgr.Python: "beta=1.5 pip=1 python=" + python.Version, envmgr.R: "beta=1.5 r-base=4.3.1"} {
		env, _ := h.make(envmgr.CreateRequest{Name: string(language), Language: language, Manager: "conda"})
		r := h.ready(h.by("conda", env.ID, envmgr.OpInstall, "beta"))
		_, err := os.Stat(filepath.Join(h.environment.Prefixes.Path(r.ID), ".skerry-python"))
		if names(r) != want || (err == nil) != (language == envmgr.R) {
			t.Errorf("%s: %s; the driver's Python: %v", language, names(r), err)
		}
	}
}

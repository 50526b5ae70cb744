package runnerd

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"skerry.internal/envmgr"
	"skerry.internal/internal/format/depfile"
)

// pipTrial is a runner with one environment of pip or uv, and an index of small real wheels.
type pipTrial struct {
	*environmentHost
	manager  string
	env      envmgr.Environment
	commands int64
}

func withPipAndUV(t *testing.T, test func(t *testing.T, manager string)) {
	t.Helper()
	t.Parallel()
	for _, manager := range []string{"pip", "uv"} {
		t.Run(manager, func(t *testing.T) { test(t, manager) })
	}
}

func newPipTrial(t *testing.T, manager string, gitHosts ...string) *pipTrial {
	t.Helper()
	return newPipTrialWith(t, manager, func(c *Config) { c.Environments.AllowGitHosts = gitHosts })
}

func newPipTrialWith(t *testing.T, manager string, configure func(*Config)) *pipTrial {
	t.Helper()
	x := newIndex(t)
	wheels, _ := filepath.Glob(filepath.Join(testTool(t, "packages/wheels"), "*.whl"))
	for _, file := range wheels {
		content, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		x.add(filepath.Base(file), content)
	}
	return &pipTrial{manager: manager, environmentHost: openEnvironmentHost(t, t.TempDir(), x, func(c *Config) {
		c.Environments.UV, c.Sandbox.ReadOnly = testTool(t, "uv/bin/uv"), []string{testTools}
		configure(c)
	}, nil)}
}

func (p *pipTrial) begin(c envmgr.Caller, req envmgr.CreateRequest) envmgr.Revision {
	p.t.Helper()
	req.Name, req.Language, req.Manager, req.IndexURL = "trial", envmgr.Python, p.manager, p.index.url
	env, rev, err := p.environment.Service.Create(p.t.Context(), c, req)
	if err != nil {
		p.t.Fatal(err)
	}
	p.env = env
	return p.ready(rev)
}

func (p *pipTrial) install(packages ...string) envmgr.Revision {
	p.t.Helper()
	return p.change(p.env.ID, envmgr.OpInstall, packages...)
}

func (p *pipTrial) has(r envmgr.Revision, want string) envmgr.Revision {
	p.t.Helper()
	if got := names(p.ready(r)); got != want {
		p.t.Fatalf("packages are %q, want %q", got, want)
	}
	return r
}

func (p *pipTrial) fails(r envmgr.Revision, want string) {
	p.t.Helper()
	if r.State != envmgr.Failed || !strings.Contains(r.Failure.Detail, want) || strings.Contains(r.Failure.Detail, "^^") {
		p.t.Errorf("%s with %+v, want a failure with %q", r.State, r.Failure, want)
	}
}

func (p *pipTrial) prints(r envmgr.Revision, command, want string) {
	p.t.Helper()
	p.commands++
	e := p.ended(r.Agent, p.start(r.Agent, r.ID, p.commands, "set -e\n"+command))
	if got := strings.Join(strings.Fields(e.GetStdout().GetText()), " "); got != want || e.GetVerdict().GetExitCode() != 0 {
		p.t.Fatalf("%.200s: printed %q, want %q\n%s", command, got, want, e.GetStderr().GetText())
	}
}

//skerry:test needs=packages,uv
func TestPipKeepsEarlierSpecs(t *testing.T) {
	withPipAndUV(t, func(t *testing.T, manager string) {
		p := newPipTrial(t, manager)
		p.index.add(wheel("alpha", "1.0", "", "six"))
		p.index.add(wheel("alpha", "2.0", "", "six>=1.17"))
		p.index.add(wheel("beta", "1.0", ""))
		p.index.add(wheel("beta", "2.0", ""))
		r := p.begin(ada, envmgr.CreateRequest{Packages: []string{"six<1.17", "beta", "absent; os_name == 'nt'"},
			File: &depfile.File{Path: "requirements.txt", Language: "python", Manager: "pip", Constraints: []depfile.Entry{{Text: "beta<2"}, {Text: "idna<9"}}}})
		p.prints(r, "pip list --format freeze --disable-pip-version-check; python -c 'import pip, os, six; print(os.path.exists(six.__cached__))'", "beta==1.0 six==1.16.0 True")
		p.has(p.install("alpha"), "alpha=1.0 beta=1.0 six=1.16.0")
		p.fails(p.install("alpha>=2"), "six<1.17")
		r = p.has(p.install("alpha>=2", "six"), "alpha=2.0 beta=1.0 six=1.17.0")
		p.prints(r, "python -c 'import six; print(six.__version__)'", "1.17.0")
	})
}

//skerry:test needs=packages,uv
func TestPipHashesAndArchiveCache(t *testing.T) {
	withPipAndUV(t, func(t *testing.T, manager string) {
		p := newPipTrial(t, manager)
		hash := func(file string) string { return " --hash=sha256:" + p.index.digest(file) }
		other := fmt.Sprintf(" --hash=sha256:%x", sha256.Sum256([]byte("another platform's wheel")))
		p.begin(ada, envmgr.CreateRequest{Packages: []string{"idna"}})
		p.fails(p.install("idna==3.10"+other), "hashes")
		dateutil := "python-dateutil==2.9.0.post0" + other + hash("python_dateutil-2.9.0.post0-py2.py3-none-any.whl")
		p.fails(p.install(dateutil), "needs six")
		first := p.has(p.install(dateutil, "six==1.16.0"+hash("six-1.16.0-py2.py3-none-any.whl")), "idna=3.10 python-dateutil=2.9.0.post0 six=1.16.0")

		// Another agent builds a part of the lock, so there is no tree to reuse, and the index is empty.
		p.index.mu.Lock()
		clear(p.index.files)
		p.index.mu.Unlock()
		lock := envmgr.LockOf(p.env, first)
		want := slices.Delete(lock.Layers[0].Packages, 1, 2)
		lock.Layers[0].Packages = want
		if r := p.begin(envmgr.Caller{Agent: "bea"}, envmgr.CreateRequest{Lock: &lock}); !slices.Equal(r.Packages, want) {
			t.Errorf("rebuilt %+v, want %+v", r.Packages, want)
		}
	})
}

//skerry:test needs=packages,uv
func TestUVAddsWithoutSolvingInstalledPackages(t *testing.T) {
	t.Parallel()
	p := newPipTrial(t, "uv")
	p.index.add(wheel("base", "1.10", ""))
	p.index.add(wheel("base", "2", ""))
	p.index.add(wheel("capped", "1.0", "", "base>=1.9,<2.0"))
	p.index.add(wheel("plain", "1.0", ""))
	p.index.add(wheel("late", "1.0", "", "base"))
	p.index.add(wheel("late", "2.0", "", "base>=2"))
	p.begin(ada, envmgr.CreateRequest{Packages: []string{"capped"}})
	p.index.mu.Lock()
	p.index.asked = nil
	p.index.mu.Unlock()
	p.has(p.install("plain"), "base=1.10 capped=1.0 plain=1.0")
	p.index.mu.Lock()
	if slices.Contains(p.index.asked, "/simple/capped/") || !slices.Contains(p.index.asked, "/simple/plain/") {
		t.Errorf("the index was asked for %v", p.index.asked)
	}
	p.index.mu.Unlock()
	// Alone, the newest version would replace a dependency of an earlier request.
	p.has(p.install("late"), "base=1.10 capped=1.0 late=1.0 plain=1.0")
	p.fails(p.install("base==2 --hash=sha256:"+p.index.digest("base-2-py3-none-any.whl")), "but 2 is installed")
}

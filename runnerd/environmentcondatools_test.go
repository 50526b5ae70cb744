package runnerd

import (
	"log/slog"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"skerry.internal/envmgr"
	"skerry.internal/envmgr/envmgrtest"
	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/sandbox/sandboxtest"
)

// condaTools are the tools under test. conda takes seconds for each change.
func condaTools() []string { return []string{"micromamba", "rattler", "conda"}[:suitetest.Size(2, 3)] }

// openCondaTool starts a daemon that uses one tool and allows one channel.
func openCondaTool(t *testing.T, dir, tool string, c *envmgrtest.Channel, x *index, moreChannels ...string) *condaHost {
	t.Helper()
	sandboxtest.RequireBwrap(t)
	cfg := DefaultConfig()
	cfg.DataDir, cfg.Name, cfg.Sandbox.Shim, cfg.Sandbox.ReadOnly = filepath.Join(dir, "data"), "node1", shimBinary, []string{testTools}
	cfg.Environments.AllowChannels, cfg.Environments.AllowIndexes = append([]string{c.URL}, moreChannels...), []string{x.url}
	if tool == "rattler" {
		cfg.Environments.Rattler = testTool(t, tool)
	} else {
		cfg.Environments.Conda = testTool(t, tool+"/bin/"+tool)
	}
	d, err := New(t.Context(), cfg, Deps{Logger: slog.New(slog.NewTextHandler(os.Stderr, nil)), Metrics: prometheus.NewRegistry()})
	if err != nil {
		t.Fatal(err)
	}
	d.exec.ReleaseQueue() // as a coordinator does when it connects
	h := &condaHost{&environmentHost{d, x, t, map[string]string{}}, c}
	t.Cleanup(func() {
		if h.Daemon != nil {
			_ = d.Close()
		}
	})
	if err := d.cluster.Claim.Attach(t.Context(), "cl_test", 7); err != nil {
		t.Fatal(err)
	}
	return h
}

// switchTool restarts the daemon with another tool.
func (h *condaHost) switchTool(tool string) *condaHost {
	h.t.Helper()
	old := h.Daemon
	h.Daemon = nil
	if err := old.Close(); err != nil {
		h.t.Fatal(err)
	}
	return openCondaTool(h.t, filepath.Dir(old.cfg.DataDir), tool, h.channel, h.index)
}

// realCondaSources serves the packages that setup.sh downloaded.
func realCondaSources(t *testing.T) (*envmgrtest.Channel, *index) {
	t.Helper()
	x := newIndex(t)
	for _, name := range []string{"idna-3.10-py3-none-any.whl", "six-1.16.0-py2.py3-none-any.whl", "setuptools-79.0.1-py3-none-any.whl"} {
		content, err := os.ReadFile(testTool(t, "packages/wheels/"+name))
		if err != nil {
			t.Fatal(err)
		}
		x.add(name, content)
	}
	l, err := net.Listen("tcp", "127.0.0.2:0")
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{Handler: http.FileServer(http.Dir(testTool(t, "packages"))), ReadHeaderTimeout: time.Minute}
	go func() { _ = server.Serve(l) }()
	t.Cleanup(func() { _ = server.Close() })
	return &envmgrtest.Channel{URL: "http://" + l.Addr().String() + "/conda-forge"}, x
}

func (h *condaHost) prints(rev envmgr.Revision, script, want string) {
	h.t.Helper()
	if e := h.ended("ada", h.start("ada", rev.ID, int64(rev.Number), script)); strings.TrimSpace(e.GetStdout().GetText()) != want {
		h.t.Errorf("%s printed %q, want %q; stderr: %s", script, e.GetStdout().GetText(), want, e.GetStderr().GetText())
	}
}

//skerry:test alone needs=micromamba,packages,rattler
func TestRealCondaPackages(t *testing.T) {
	t.Parallel()
	tools := condaTools()
	for i, tool := range tools[:suitetest.Size(1, len(tools))] {
		t.Run(tool, func(t *testing.T) { testRealConda(t, tool, tools[(i+1)%len(tools)]) })
	}
}

func testRealConda(t *testing.T, tool, nextTool string) {
	c, x := realCondaSources(t)
	h := openCondaTool(t, t.TempDir(), tool, c, x)
	env, _ := h.make(envmgr.CreateRequest{Name: "real", Language: envmgr.Python, Manager: "conda", Python: "3.11"})
	head := h.ready(h.by("pip", env.ID, envmgr.OpInstall, "idna", "six"))
	h.refuses(env.ID, head, "pip", envmgr.OpUninstall, "setuptools", "is conda's") // it has an egg-info
	h.refuses(env.ID, head, "conda", envmgr.OpInstall, "numpyy", "numpyy")

	// conda's six replaces pip's. Naming Python without a version does not move it.
	h.ready(h.by("conda", env.ID, envmgr.OpInstall, "python-dateutil", "python"))
	h.ready(h.by("conda", env.ID, envmgr.OpInstall, "conda-forge::six"))
	head = h.ready(h.by("conda", env.ID, envmgr.OpUninstall, "python-dateutil"))
	if got := names(head); strings.Count(got, " six=") != 1 || strings.Contains(got, "dateutil") {
		t.Errorf("after the uninstall: %s", got)
	}
	h.refuses(env.ID, head, "conda", envmgr.OpInstall, "python=3.12", "pip installed idna for Python 3.11")

	h = h.switchTool(nextTool)
	next := h.ready(h.by("conda", env.ID, envmgr.OpInstall, "tqdm"))
	if slices.ContainsFunc(head.Packages, func(p envmgr.Package) bool { return !slices.Contains(next.Packages, p) }) {
		t.Errorf("%s changed packages: %+v, before: %+v", nextTool, next.Packages, head.Packages)
	}
	h.prints(next, `command -v pip; ls -d /opt/env/.skerry*; python -c 'import dateutil' && echo left
		python -v -c 'import idna, six, tqdm, json' 2>&1 | grep 'code object from.*\.py$'
		python -c 'import idna, six, tqdm; print(six.__version__)'`, "/opt/env/bin/pip\n1.17.0")
	if suitetest.Long() {
		h.ready(h.by("pip", env.ID, envmgr.OpUninstall, "idna"))
		h.prints(h.ready(h.by("conda", env.ID, envmgr.OpInstall, "python=3.12")), `python -c 'import six, tqdm, pip, sys; print(sys.version_info[1])'; find /opt/env/lib/python3.11`, "12")
	}
}

// tinyR makes an environment that costs almost nothing to build.
var tinyR = envmgrtest.Package{Name: "r-base", Version: "4.3.1", Binary: true, Files: map[string]string{"bin/R": "#!/bin/sh\necho R version 4.3.1\n"}}

//skerry:test needs=micromamba,rattler
func TestCondaLocks(t *testing.T) {
	t.Parallel()
	for _, tool := range condaTools() {
		t.Run(tool, func(t *testing.T) {
			c := envmgrtest.NewChannel(t)
			// Its script needs a package that a lock lists after it.
			app := envmgrtest.Package{Name: "app", Version: "1", Depends: []string{"r-base"}, Files: map[string]string{"bin/.app-post-link.sh": "$PREFIX/bin/R >$PREFIX/seen 2>&1\n"}}
			c.Add(tinyR, app)
			h := openCondaTool(t, t.TempDir(), tool, c, newIndex(t))
			env, made := h.make(envmgr.CreateRequest{Name: "solved", Language: envmgr.R, Manager: "conda", Packages: []string{"app"}})
			rebuild := func(md5 string) envmgr.Revision {
				lock := envmgr.LockOf(env, made)
				p := lock.Layers[0].Packages
				p[0].SHA256, p[0].MD5, p[1].SHA256 = "", md5, ""
				_, rev, err := h.environment.Service.Change(t.Context(), ada, envmgr.ChangeRequest{Environment: env.ID, Operation: envmgr.OpRebuild, Lock: &lock})
				if err != nil {
					t.Fatal(err)
				}
				return h.await(rev)
			}
			for _, md5 := range []string{c.MD5(app), ""} {
				r := h.ready(rebuild(md5))
				if !slices.Equal(r.Packages, made.Packages) {
					t.Errorf("rebuilt %+v from %+v", r.Packages, made.Packages)
				}
				h.prints(r, "cat /opt/env/seen", "R version 4.3.1")
			}
			if r := rebuild(c.MD5(tinyR)); r.State != envmgr.Failed || !strings.Contains(r.Failure.Detail, "app-1-0") {
				t.Errorf("wrong MD5: %s %+v", r.State, r.Failure)
			}
		})
	}
}

//skerry:test needs=rattler
func TestRattlerAddsPip(t *testing.T) {
	t.Parallel()
	c := envmgrtest.NewChannel(t)
	c.Add(tinyR, envmgrtest.Package{Name: "python", Version: "3.11.0"}, envmgrtest.Package{Name: "pip", Version: "1", Depends: []string{"python"}})
	h := openCondaTool(t, t.TempDir(), "rattler", c, newIndex(t))
	if _, r := h.make(envmgr.CreateRequest{Name: "both", Language: envmgr.R, Manager: "conda", Python: "3.11"}); names(r) != "pip=1 python=3.11.0 r-base=4.3.1" {
		t.Error(names(r))
	}
}

//skerry:test needs=micromamba,rattler
func TestCondaActivation(t *testing.T) {
	t.Parallel()
	c := envmgrtest.NewChannel(t)
	c.Add(tinyR, envmgrtest.Package{Name: "geo", Version: "1", Files: map[string]string{"etc/conda/env_vars.d/geo.json": `{"GEO_MODE": "fast"}`,
		"etc/conda/activate.d/geo.sh": "echo hello\nexport GEO_DATA=\"$CONDA_PREFIX/a b\n$GEO_MODE\" PATH=.:$PATH:$CONDA_PREFIX/geo https_proxy=x CUDA_VISIBLE_DEVICES=0\nexit 0\n"}},
		envmgrtest.Package{Name: "flood", Version: "1", Files: map[string]string{"etc/conda/activate.d/flood.sh": "export BIG=$(seq 15000)\n"}})
	h := openCondaTool(t, t.TempDir(), "micromamba", c, newIndex(t))
	env, made := h.make(envmgr.CreateRequest{Name: "geo", Language: envmgr.R, Manager: "conda", Packages: []string{"geo"}})
	want := envmgr.Variables(env)
	want["GEO_MODE"], want["GEO_DATA"], want["PATH"] = "fast", "/opt/env/a b\nfast", "/opt/env/bin:/usr/local/bin:/usr/bin:/bin:/opt/env/geo"
	if got := envmgr.CommandVariables(env, made); !maps.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	h.refuses(env.ID, made, "conda", envmgr.OpInstall, "flood", "the limits are")
	if r := h.ready(h.by("conda", env.ID, envmgr.OpUninstall, "geo")); len(r.Variables) > 0 {
		t.Errorf("after the uninstall: %q", r.Variables)
	}
}

package runnerd

import (
	"encoding/base64"
	"fmt"
	"net"
	"net/http"
	"net/http/cgi"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/envmgr"
	"skerry.internal/internal/testkit/suitetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// flitProject returns a script that writes a project with one module into the current directory.
func flitProject(name, metadata string) string {
	return fmt.Sprintf(`echo 'print(1)' >%[1]s.py; cat >pyproject.toml <<END
[build-system]
requires = ["flit_core"]
build-backend = "flit_core.buildapi"
[project]
name = "%[1]s"
version = "1.0"
description = ""
%s
END
`, name, metadata)
}

func scriptWriting(name string, content []byte) string {
	return "echo " + base64.StdEncoding.EncodeToString(content) + " | base64 -d >" + name + "\n"
}

// call installs through the API, which reads paths from ada's workspace.
func (p *pipTrial) call(packages ...string) (envmgr.Revision, error) {
	p.t.Helper()
	server := httptest.NewServer(p.handler)
	defer server.Close()
	req := connect.NewRequest(&skerryv1.InstallPackagesRequest{EnvironmentId: p.env.ID, Packages: packages, IndexUrl: p.index.url})
	req.Header().Set(skerryv1.HeaderAgent, "ada")
	req.Header().Set(skerryv1.HeaderWorkspace, p.agents["ada"])
	req.Header().Set(skerryv1.HeaderEpoch, "1")
	res, err := skerryv1connect.NewEnvironmentServiceClient(server.Client(), server.URL).InstallPackages(p.t.Context(), req)
	if err != nil {
		return envmgr.Revision{}, err
	}
	return p.await(envmgr.Revision{ID: res.Msg.Revision.GetId()}), nil
}

func (p *pipTrial) installPaths(packages ...string) envmgr.Revision {
	p.t.Helper()
	r, err := p.call(packages...)
	if err != nil {
		p.t.Fatal(err)
	}
	return r
}

//skerry:test needs=packages,uv
func TestPipRebuiltWheelRunsNewCode(t *testing.T) {
	withPipAndUV(t, func(t *testing.T, manager string) {
		p := newPipTrial(t, manager)
		r := p.begin(ada, envmgr.CreateRequest{})
		for i, dir := range []string{"./", ""} {
			name, content := wheel("mine", "1.0", fmt.Sprintf("print(%d)\n", i))
			p.prints(r, scriptWriting(name, content), "")
			r = p.ready(p.installPaths(dir + name))
			p.prints(r, "python -m mine", fmt.Sprint(i))
		}
	})
}

//skerry:test needs=packages,uv
func TestPipWorkspaceProjects(t *testing.T) {
	withPipAndUV(t, func(t *testing.T, manager string) {
		p := newPipTrial(t, manager)
		p.index.add(wheel("mine", "0.5", ""))
		r := p.begin(ada, envmgr.CreateRequest{Packages: []string{"mine<1"}})
		p.prints(r, "mkdir data 'sub dir'; truncate -s 33M data/big.bin; "+flitProject("mine", `optional-dependencies = {web = ["idna"], other = ["absent"]}`)+
			"cd 'sub dir'; "+flitProject("live", `dependencies = ["mine"]`), "")
		r = p.has(p.installPaths(".[web]", "-e ./sub dir"), "idna=3.10 live=1.0 mine=1.0")
		if size := r.Change.Wheels[0].Bytes; size > 1<<20 {
			t.Errorf("the project's archive has %d bytes, so it includes the data", size)
		}
		p.prints(r, "echo 'print(2)' | tee mine.py >'sub dir/live.py'; cd /; python -c 'import mine, live'", "1 2")
		p.index.add(wheel("plugin", "1.0", "import live\n", "live"))
		p.has(p.install("plugin"), "idna=3.10 live=1.0 mine=1.0 plugin=1.0")

		p.prints(r, scriptWriting(sdist("unbuilt", "1.0", "x = len(open('no-header.h'))\n")), "")
		p.fails(p.installPaths("unbuilt-1.0.tar.gz"), "FileNotFoundError")
		for path, want := range map[string]string{"./data": "no pyproject.toml", "../x": "outside the workspace", "./missing": "no such file"} {
			if _, err := p.call(".", path); err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "packages[1]") {
				t.Errorf("%s: %v", path, err)
			}
		}
	})
}

// gitServer serves a repository at origin/tool. commit runs a script in it and returns the new commit.
func gitServer(t *testing.T) (origin string, commit func(script string) string) {
	t.Helper()
	git, err := exec.LookPath("git")
	suitetest.Require(t, "git", err)
	l, err := net.Listen("tcp", "127.0.0.2:0")
	if err != nil {
		t.Fatal(err)
	}
	root := t.TempDir()
	server := &http.Server{ReadHeaderTimeout: time.Minute,
		Handler: &cgi.Handler{Path: git, Args: []string{"http-backend"}, Env: []string{"GIT_PROJECT_ROOT=" + root, "GIT_HTTP_EXPORT_ALL=1"}}}
	go func() { _ = server.Serve(l) }()
	t.Cleanup(func() { _ = server.Close() })
	return "http://" + l.Addr().String(), func(script string) string {
		cmd := exec.CommandContext(t.Context(), "sh", "-ec", "git -c init.defaultBranch=main init -q tool; cd tool; "+script+
			"\ngit add -A; git -c user.name=test -c user.email=test@example.org commit -qm change; git rev-parse HEAD")
		cmd.Dir, cmd.Env = root, []string{"PATH=" + os.Getenv("PATH")}
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return strings.TrimSpace(string(out))
	}
}

//skerry:test needs=packages,uv
func TestPipGitURLIsLockedToACommit(t *testing.T) {
	t.Parallel()
	for _, manager := range []string{"pip", "uv"}[:suitetest.Size(1, 2)] {
		t.Log(manager)
		origin, commit := gitServer(t)
		id := commit("mkdir py; cd py; " + flitProject("tool", `dependencies = ["six"]`))
		p := newPipTrial(t, manager, origin)
		url := func(ref string) string { return "git+" + origin + "/tool@" + ref + "#subdirectory=py" }
		p.begin(ada, envmgr.CreateRequest{Packages: []string{"tool @ " + url("main")}})
		commit("echo 'print(2)' >py/tool.py")
		r := p.has(p.install("idna"), "idna=3.10 six=1.17.0 tool=1.0")
		if got := r.Packages[2]; got.Source != "git" || got.URL != url(id) {
			t.Errorf("recorded %+v, want commit %s", got, id)
		}
		p.prints(p.ready(p.install(url("main"))), "python -m tool", "2")
		lock := envmgr.LockOf(p.env, r)
		p.prints(p.begin(envmgr.Caller{Agent: "bea"}, envmgr.CreateRequest{Lock: &lock}), "python -m tool", "1")
	}
}

//skerry:test needs=packages,uv
func TestUVKeepsAProjectsGitDependency(t *testing.T) {
	t.Parallel()
	origin, commit := gitServer(t)
	commit(flitProject("tool", ""))
	p := newPipTrial(t, "uv", origin)
	name, content := wheel("mine", "1.0", "import tool\n", "tool @ git+"+origin+"/tool@main")
	p.prints(p.begin(ada, envmgr.CreateRequest{}), scriptWriting(name, content), "")
	p.has(p.installPaths(name), "mine=1.0 tool=1.0")
	commit("echo 'print(2)' >tool.py")
	p.prints(p.ready(p.install("six")), "python -m mine", "1")
}

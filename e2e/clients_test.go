package e2e

import (
	"bytes"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// clientTools is where setup puts what e2e/clients locks.
const clientTools = "/opt/skerry-tools/clients"

// others is a coordinator with two runners for clients that are not written in Go.
type others struct {
	*apart
	t      *testing.T
	dir    string
	python string // of an environment with the project's wheel and the locked packages
	wheel  string // a package alpha, for environments
}

func newOthers(t *testing.T) *others {
	t.Helper()
	for _, lock := range []string{"requirements.txt", "package-lock.json"} {
		want, err := os.ReadFile(filepath.Join("clients", lock))
		if err != nil {
			t.Fatal(err)
		}
		if have, _ := os.ReadFile(filepath.Join(clientTools, lock)); !bytes.Equal(have, want) {
			if os.Getenv("SKERRY_REQUIRE_PROBES") != "" {
				t.Fatalf("%s is not what setup installed; run make setup", lock)
			}
			t.Skipf("%s is not what setup installed; run make setup", lock)
		}
	}
	a := newApart(t, "")
	tools := filepath.Dir(clientTools)
	a.more = map[string]string{"one": "npu: {drivers: [fake], fake: 4}\nenvironments: {uv: " + tools + "/uv/bin/uv}\nsandbox: {read_only: [" + tools + "]}\n"}
	unused := httptest.NewServer(http.NotFoundHandler()) // these tools are only listed
	t.Cleanup(unused.Close)
	a.more["one"] += fmt.Sprintf("tools: {model: {url: %[1]q, name: m}, web_search: [{provider: searxng, url: %[1]q}], sources: {s: {url: %[1]q}}, "+
		"web_fetch: {allow: [%[2]q]}, http_request: {allow: [%[2]q]}}\n", unused.URL, unused.Listener.Addr())
	a.node("one")
	a.node("two")
	a.up("one")
	a.up("two")
	a.awaitOffered(t, 4)
	o := &others{apart: a, t: t, dir: t.TempDir()}
	name, content := pureWheel("alpha", "1.0")
	o.wheel = filepath.Join(o.dir, name)
	if err := os.WriteFile(o.wheel, content, 0o600); err != nil {
		t.Fatal(err)
	}
	return o
}

// run runs a program as an agent of its own.
func (o *others) run(t *testing.T, dir string, more []string, program string, args ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Dir = dir
	cmd.Env = append(append(os.Environ(), "PYTHONDONTWRITEBYTECODE=1", "SKERRY_CONTEXT="+filepath.Join(o.dir, "none")), more...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s %q: %v\n%s", program, args, err, out)
	}
	if len(out) > 0 {
		t.Logf("%s", out)
	}
}

// install builds the wheel of the Python client twice, which must give the same
// bytes, and installs it into a new environment.
func (o *others) install(t *testing.T) {
	t.Helper()
	uv := filepath.Join(filepath.Dir(clientTools), "uv/bin/uv")
	var built [2][]byte
	var wheels []string
	for i, name := range []string{"first", "second"} {
		to := filepath.Join(o.dir, name)
		o.run(t, "../deploy/python", nil, uv, "build", "--quiet", "--offline", "--wheel", "--out-dir", to)
		var err error
		if wheels, err = filepath.Glob(filepath.Join(to, "*.whl")); err != nil || len(wheels) != 1 {
			t.Fatal(wheels, err)
		}
		if built[i], err = os.ReadFile(wheels[0]); err != nil {
			t.Fatal(err)
		}
	}
	if !bytes.Equal(built[0], built[1]) {
		t.Error("two builds give two wheels")
	}
	venv := filepath.Join(o.dir, "venv")
	o.python = filepath.Join(venv, "bin", "python")
	o.run(t, ".", nil, uv, "venv", "--quiet", "--no-config", "--python", "/usr/bin/python3", venv)
	from := []string{"pip", "install", "--quiet", "--no-config", "--python", o.python, "--no-index", "--find-links", filepath.Join(clientTools, "wheels")}
	o.run(t, ".", nil, uv, append(from, wheels[0])...)
	o.run(t, ".", nil, o.python, "-c", "import skerry") // with what it says it needs, and no more
	o.run(t, ".", nil, uv, append(from, "--requirements", "clients/requirements.txt")...)
}

// Clients in other languages do an agent's work on real daemons: the project's
// own for Python, and the official ones of the Model Context Protocol.
func TestClients(t *testing.T) {
	t.Parallel() // it waits, mostly
	o := newOthers(t)
	o.install(t)
	agent := func(name string) []string {
		_, token := o.agent(name)
		return []string{"SKERRY_ENDPOINT=" + o.ready.Endpoint, "SKERRY_TOKEN=" + token}
	}
	t.Run("Python", func(t *testing.T) {
		t.Parallel()
		cert, key := certificate(t, t.TempDir())
		more := append(agent("python"), "SKERRY_TEST_WHEEL="+o.wheel, "SKERRY_TEST_CERTIFICATE="+cert, "SKERRY_TEST_KEY="+key)
		o.run(t, "../deploy/python/tests", more, o.python, "-m", "unittest")
	})
	t.Run("MCPPython", func(t *testing.T) {
		t.Parallel()
		o.run(t, "clients", agent("mcp-python"), o.python, "session.py", o.wheel, o.ready.Endpoint+"/mcp", filepath.Join(binDir, "skerry")+" mcp")
	})
	t.Run("ModelSDKs", func(t *testing.T) {
		t.Parallel()
		args := []string{"models.py", o.wheel, o.ready.Endpoint + "/mcp?compact=1"}
		for _, sdk := range []string{"openai", "google", "anthropic"} {
			_, token := o.agent(sdk)
			args = append(args, sdk+"="+token)
		}
		o.run(t, "clients", nil, o.python, args...)
	})
	t.Run("MCPTypeScript", func(t *testing.T) {
		t.Parallel()
		o.run(t, nodeScript(t, "session.mjs"), agent("mcp-typescript"), "node", "session.mjs", o.ready.Endpoint+"/mcp", o.wheel)
	})
}

// nodeScript returns a directory with a script of e2e/clients and its packages.
func nodeScript(t *testing.T, name string) (dir string) {
	t.Helper()
	script, err := os.ReadFile(filepath.Join("clients", name))
	if err != nil {
		t.Fatal(err)
	}
	dir = t.TempDir()
	writeFile(t, filepath.Join(dir, name), string(script))
	if err := os.Symlink(filepath.Join(clientTools, "node_modules"), filepath.Join(dir, "node_modules")); err != nil {
		t.Fatal(err)
	}
	return dir
}

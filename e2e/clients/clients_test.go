package clients

import (
	"bytes"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/tooltest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func newOthers(t *testing.T) *devtest.Others {
	t.Helper()
	tooltest.Require(t, "clients", "uv")
	for _, lock := range []string{"requirements.txt", "package-lock.json"} {
		want, err := os.ReadFile(lock)
		if err != nil {
			t.Fatal(err)
		}
		if have, _ := os.ReadFile(filepath.Join(devtest.ClientTools, lock)); !bytes.Equal(have, want) {
			if os.Getenv("SKERRY_REQUIRE_PROBES") != "" {
				t.Fatalf("%s is not what setup installed; run make setup", lock)
			}
			t.Skipf("%s is not what setup installed; run make setup", lock)
		}
	}
	a := devtest.NewApart(t, "")
	tools := filepath.Dir(devtest.ClientTools)
	a.More = map[string]string{"one": "npu: {drivers: [fake], fake: 4}\nenvironments: {uv: " + tools + "/uv/bin/uv}\nsandbox: {read_only: [" + tools + "]}\n"}
	unused := httptest.NewServer(http.NotFoundHandler()) // these tools are only listed
	t.Cleanup(unused.Close)
	a.More["one"] += fmt.Sprintf("tools: {model: {url: %[1]q, name: m}, web_search: [{provider: searxng, url: %[1]q}], sources: {s: {url: %[1]q}}, "+
		"web_fetch: {allow: [%[2]q]}, http_request: {allow: [%[2]q]}}\n", unused.URL, unused.Listener.Addr())
	a.Node("one")
	a.Node("two")
	a.Up("one")
	a.Up("two")
	o := &devtest.Others{Apart: a, T: t, Dir: t.TempDir()}
	name, content := devtest.PureWheel("alpha", "1.0")
	o.Wheel = filepath.Join(o.Dir, name)
	if err := os.WriteFile(o.Wheel, content, 0o600); err != nil {
		t.Fatal(err)
	}
	return o
}

// install builds the wheel of the Python client twice, which must give the same
// bytes, and installs it into a new environment. It returns the program of a second
// environment, which has only the client and the newest Python.
func install(t *testing.T, o *devtest.Others) (newest string) {
	t.Helper()
	uv := filepath.Join(filepath.Dir(devtest.ClientTools), "uv/bin/uv")
	var built [2][]byte
	var wheels []string
	for i, name := range []string{"first", "second"} {
		to := filepath.Join(o.Dir, name)
		o.Run(t, "../../deploy/python", nil, uv, "build", "--quiet", "--offline", "--wheel", "--out-dir", to)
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
	venv := filepath.Join(o.Dir, "venv")
	o.Python = filepath.Join(venv, "bin", "python")
	o.Run(t, ".", nil, uv, "venv", "--quiet", "--no-config", "--python", "/usr/bin/python3", venv)
	from := []string{"pip", "install", "--quiet", "--no-config", "--no-index", "--find-links", filepath.Join(devtest.ClientTools, "wheels"), "--python"}
	o.Run(t, ".", nil, uv, append(from, o.Python, wheels[0])...)
	o.Run(t, ".", nil, o.Python, "-c", "import skerry") // with what it says it needs, and no more
	o.Run(t, ".", nil, uv, append(from, o.Python, "--requirements", "requirements.txt")...)

	venv = filepath.Join(o.Dir, "newest")
	newest = filepath.Join(venv, "bin", "python")
	o.Run(t, ".", nil, uv, "venv", "--quiet", "--no-config", "--python", filepath.Join(filepath.Dir(devtest.ClientTools), "python3.15/bin/python"), venv)
	o.Run(t, ".", nil, uv, append(from, newest, wheels[0])...)
	return newest
}

// Clients in other languages do an agent's work on real daemons: the project's
// own for Python, and the official ones of the Model Context Protocol.
//
//skerry:test needs=clients,python3.15,uv
func TestClients(t *testing.T) {
	t.Parallel() // it waits, mostly
	o := newOthers(t)
	newest := install(t, o)
	agent := func(name string) []string {
		_, token := o.Agent(name)
		return []string{"SKERRY_ENDPOINT=" + o.Ready.Endpoint, "SKERRY_TOKEN=" + token}
	}
	for name, python := range map[string]string{"Python": o.Python, "NewestPython": newest} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cert, key := devtest.Certificate(t, t.TempDir())
			token := devtest.Succeed(t, o.Admin().Tokens.CreateToken, &skerryv1.CreateTokenRequest{Subject: strings.ToLower(name), Permissions: []string{"host-ports"}}).Secret
			more := []string{"SKERRY_ENDPOINT=" + o.Ready.Endpoint, "SKERRY_TOKEN=" + token, "SKERRY_TEST_WHEEL=" + o.Wheel, "SKERRY_TEST_CERTIFICATE=" + cert, "SKERRY_TEST_KEY=" + key}
			o.Run(t, "../../deploy/python/tests", more, python, "-m", "unittest")
		})
	}
	t.Run("MCPPython", func(t *testing.T) {
		t.Parallel()
		o.Run(t, ".", agent("mcp-python"), o.Python, "session.py", o.Wheel, o.Ready.Endpoint+"/mcp", filepath.Join(devtest.BinDir, "skerry")+" mcp")
	})
	t.Run("ModelSDKs", func(t *testing.T) {
		t.Parallel()
		args := []string{"models.py", o.Wheel, o.Ready.Endpoint + "/mcp?compact=1"}
		for _, sdk := range []string{"openai", "google", "anthropic"} {
			_, token := o.Agent(sdk)
			args = append(args, sdk+"="+token)
		}
		o.Run(t, ".", nil, o.Python, args...)
	})
	t.Run("MCPTypeScript", func(t *testing.T) {
		t.Parallel()
		o.Run(t, devtest.NodeScript(t, "session.mjs"), agent("mcp-typescript"), "node", "session.mjs", o.Ready.Endpoint+"/mcp", o.Wheel)
	})
}

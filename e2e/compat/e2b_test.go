package compat

import (
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/e2btest"
)

// listener is the E2B listener of a cluster, as one agent uses it.
type listener struct {
	t        *testing.T
	url, key string
}

// listen starts a listener from the cluster's current programs. All have the same secret.
func (c *cluster) listen(key string) listener {
	l := e2btest.Start(c.t, c.bin, "SKERRY_ENDPOINT="+c.endpoint, "SKERRY_CA_FILE="+c.caFile, "SKERRY_E2B_SECRET_FILE="+c.dir+"/e2b.secret", "SKERRY_E2B_RUNNER=r1")
	return listener{c.t, l.URL, key}
}

func (l listener) harness() *e2btest.Harness { return &e2btest.Harness{URL: l.url, Key: l.key} }

// call makes a request that must succeed, and decodes its response unless out is nil.
func (l listener) call(route, body string, out any) {
	l.t.Helper()
	check(l.t, l.harness().Call(route, body, out))
}

func (l listener) create(template string) (box e2btest.Sandbox) {
	l.t.Helper()
	l.call("POST /v2/sandboxes", `{"templateID": "`+template+`", "timeout": 3600, "metadata": {"run": "42"}}`, &box)
	return box
}

func (l listener) prints(box e2btest.Sandbox, script, want string) {
	l.t.Helper()
	if got, err := l.harness().Run(box, script); got != want || err != nil {
		l.t.Errorf("%s: got %q, %v, want %q", script, got, err, want)
	}
}

// serves reports whether the listener has a route, given as "PORT METHOD PATH". The
// port is "api" for the control plane. The sandbox must be deleted, so nothing has an effect.
func (l listener) serves(route string, box e2btest.Sandbox) bool {
	words := strings.Fields(route)
	req, err := http.NewRequestWithContext(l.t.Context(), words[1], l.url+words[2], strings.NewReader("{"))
	check(l.t, err)
	req.Header.Set("X-API-Key", l.key)
	if words[0] != "api" {
		req.Header.Set("E2b-Sandbox-Port", words[0])
		req.Header.Set("X-Access-Token", box.EnvdAccessToken)
	}
	res, err := http.DefaultClient.Do(req)
	check(l.t, err)
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	check(l.t, err)
	var refusal struct{ Message string }
	_ = json.Unmarshal(text, &refusal) // other responses have no message
	return res.StatusCode != http.StatusNotImplemented && !strings.HasPrefix(refusal.Message, words[1]+" "+words[2]+" is not supported")
}

// e2bRoutes returns the promised routes that the listener still has.
func (c *cluster) e2bRoutes(t *testing.T) (found []string) {
	l := c.listen(c.admin)
	l.t = t
	box := l.create("base")
	l.call("DELETE /sandboxes/"+box.SandboxID, "", nil)
	for _, route := range []string{"api GET /absent", "api GET /templates/name/absent", "49983 GET /absent", "49999 GET /absent"} {
		if l.serves(route, box) {
			t.Errorf("%s seems to exist", route)
		}
	}
	for _, route := range promised(t, "e2b") {
		if l.serves(route, box) {
			found = append(found, route)
		}
	}
	return found
}

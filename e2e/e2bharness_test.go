package e2e

import (
	"encoding/json"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/e2btest"
)

// e2bAPI calls the E2B listener of a skerry dev as the SDKs do. It follows a restart.
type e2bAPI struct {
	machines
	// url replaces that of skerry dev's listener.
	url string
}

func newE2B(t *testing.T, runnerConfig, listenerConfig string, args ...string) e2bAPI {
	t.Helper()
	file := writeFile(t, filepath.Join(t.TempDir(), "e2b.yaml"), "listen: 127.0.0.1:0\n"+listenerConfig)
	return e2bAPI{machines: newMachines(t, runnerConfig, append(args, "--e2b-config", file)...)}
}

func (a e2bAPI) base() string {
	if a.url != "" {
		return a.url
	}
	return a.d.ready.E2BURL
}

// variables are those that the SDKs need. The others keep them from E2B's own hosts.
func (a e2bAPI) variables() []string {
	return []string{"E2B_API_URL=" + a.base(), "E2B_SANDBOX_URL=" + a.base(), "E2B_API_KEY=" + a.token, "E2B_DOMAIN=localhost", "E2B_VOLUME_API_URL=" + a.base()}
}

// request sends "METHOD /path" with pairs of header names and values.
func (a e2bAPI) request(route string, body io.Reader, header ...string) (*http.Response, error) {
	method, path, _ := strings.Cut(route, " ")
	req, err := http.NewRequest(method, a.base()+path, body) //nolint:noctx // cleanups also call it
	if err != nil {
		return nil, err
	}
	for i := 0; i < len(header); i += 2 {
		if req.Header.Set(header[i], header[i+1]); header[i] == "Host" {
			req.Host = header[i+1]
		}
	}
	return http.DefaultClient.Do(req)
}

// want checks a response's status and returns its body.
func (a e2bAPI) want(status int, route, body string, header ...string) string {
	a.t.Helper()
	res, err := a.request(route, strings.NewReader(body), header...)
	if err != nil {
		a.t.Fatal(err)
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if err != nil || res.StatusCode != status {
		a.t.Fatalf("%s %.300s: got %d %s %v, want %d", route, body, res.StatusCode, text, err, status)
	}
	return string(text)
}

// control is want with the API key.
func (a e2bAPI) control(status int, route, body string) string {
	a.t.Helper()
	return a.want(status, route, body, "X-API-Key", a.token)
}

// e2bSandbox is a sandbox that the test deletes.
type e2bSandbox struct {
	e2bAPI
	SandboxID, EnvdAccessToken, TrafficAccessToken, Domain string
}

func (a e2bAPI) create(body string) e2bSandbox {
	a.t.Helper()
	s := e2bSandbox{e2bAPI: a}
	if err := json.Unmarshal([]byte(a.control(http.StatusCreated, "POST /v2/sandboxes", body)), &s); err != nil {
		a.t.Fatal(err)
	}
	a.adopt("in_" + s.SandboxID)
	return s
}

func (s e2bSandbox) instance() machine { return machine{s.machines, "in_" + s.SandboxID} }

func (s e2bSandbox) headers(more ...string) []string {
	return append([]string{"E2b-Sandbox-Id", s.SandboxID, "X-Access-Token", s.EnvdAccessToken, "Content-Type", "application/json"}, more...)
}

// envd is want for the sandbox's files and processes.
func (s e2bSandbox) envd(status int, route, body string, header ...string) string {
	s.t.Helper()
	return s.want(status, route, body, s.headers(header...)...)
}

type e2bEvent = e2btest.Event

var e2bCommand = e2btest.Command

// events calls a streaming procedure until handle returns false.
func (s e2bSandbox) events(procedure, body string, handle func(e2bEvent) bool, header ...string) error {
	res, err := s.request("POST "+procedure, strings.NewReader(e2btest.Frame(body)), s.headers(append(header, e2btest.StreamHeaders...)...)...) //nolint:bodyclose // ReadEvents does
	if err != nil {
		return err
	}
	return e2btest.ReadEvents(res, handle)
}

// output returns all that a stream has: both outputs, the status unless it is 0, and the error.
func (s e2bSandbox) output(procedure, body string, header ...string) string {
	var out strings.Builder
	err := s.events(procedure, body, func(e e2bEvent) bool {
		for _, data := range e.Event.Data {
			out.Write(data)
		}
		if end := e.Event.End; end != nil && end.ExitCode != 0 {
			out.WriteString("[" + end.Status + "]")
		}
		return true
	}, header...)
	if err != nil {
		out.WriteString("[" + err.Error() + "]")
	}
	return out.String()
}

func (s e2bSandbox) prints(script, want string, header ...string) {
	s.t.Helper()
	if got := s.output("/process.Process/Start", e2bCommand(script, nil), header...); got != want {
		s.t.Errorf("%.200s: got %.500q, want %.500q", script, got, want)
	}
}

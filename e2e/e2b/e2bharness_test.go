package e2b

import (
	"encoding/json"
	"io"
	"net/http"
	"strings"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/e2btest"
)

// request sends "METHOD /path" with pairs of header names and values.
func request(a devtest.E2BAPI, route string, body io.Reader, header ...string) (*http.Response, error) {
	method, path, _ := strings.Cut(route, " ")
	req, err := http.NewRequest(method, a.Base()+path, body) //nolint:noctx // cleanups also call it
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
func want(a devtest.E2BAPI, status int, route, body string, header ...string) string {
	a.T.Helper()
	res, err := request(a, route, strings.NewReader(body), header...)
	if err != nil {
		a.T.Fatal(err)
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if err != nil || res.StatusCode != status {
		a.T.Fatalf("%s %.300s: got %d %s %v, want %d", route, body, res.StatusCode, text, err, status)
	}
	return string(text)
}

// control is want with the API key.
func control(a devtest.E2BAPI, status int, route, body string) string {
	a.T.Helper()
	return want(a, status, route, body, "X-API-Key", a.Token)
}

// e2bSandbox is a sandbox that the test deletes.
type e2bSandbox struct {
	devtest.E2BAPI
	SandboxID, EnvdAccessToken, TrafficAccessToken, Domain string
}

func create(a devtest.E2BAPI, body string) e2bSandbox {
	a.T.Helper()
	s := e2bSandbox{E2BAPI: a}
	if err := json.Unmarshal([]byte(control(a, http.StatusCreated, "POST /v2/sandboxes", body)), &s); err != nil {
		a.T.Fatal(err)
	}
	a.Adopt("in_" + s.SandboxID)
	return s
}

func (s e2bSandbox) instance() devtest.Machine {
	return devtest.Machine{Machines: s.Machines, ID: "in_" + s.SandboxID}
}

func (s e2bSandbox) headers(more ...string) []string {
	return append([]string{"E2b-Sandbox-Id", s.SandboxID, "X-Access-Token", s.EnvdAccessToken, "Content-Type", "application/json"}, more...)
}

// envd is want for the sandbox's files and processes.
func (s e2bSandbox) envd(status int, route, body string, header ...string) string {
	s.T.Helper()
	return want(s.E2BAPI, status, route, body, s.headers(header...)...)
}

type e2bEvent = e2btest.Event

var e2bCommand = e2btest.Command

// events calls a streaming procedure until handle returns false.
func (s e2bSandbox) events(procedure, body string, handle func(e2bEvent) bool, header ...string) error {
	res, err := request(s.E2BAPI, "POST "+procedure, strings.NewReader(e2btest.Frame(body)), s.headers(append(header, e2btest.StreamHeaders...)...)...) //nolint:bodyclose // ReadEvents does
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
	s.T.Helper()
	if got := s.output("/process.Process/Start", e2bCommand(script, nil), header...); got != want {
		s.T.Errorf("%.200s: got %.500q, want %.500q", script, got, want)
	}
}

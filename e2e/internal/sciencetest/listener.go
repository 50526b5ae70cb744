// Package sciencetest calls skerry sciencediscovery as ScienceDiscovery's control plane does.
package sciencetest

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"skerry.internal/internal/testkit/waittest"
)

const secret = "listener-secret"

// Object is a JSON object.
type Object = map[string]any

// Listener is a running skerry sciencediscovery.
type Listener struct {
	t         *testing.T
	argv, env []string
	cmd       *exec.Cmd
	URL       string
}

// Start runs the listener until the test ends. env selects the cluster.
func Start(t *testing.T, binDir string, env []string, flags ...string) *Listener {
	l := &Listener{t: t, argv: append([]string{filepath.Join(binDir, "skerry"), "sciencediscovery"}, flags...),
		env: slices.Concat(env, []string{"SCIENCE_AGENT_DATA_DIR=" + t.TempDir(), "SCIENCE_AGENT_RUNNER_PORT=0", "SCIENCE_AGENT_RUNNER_TOKEN=" + secret})}
	t.Cleanup(l.kill)
	l.Restart()
	return l
}

func (l *Listener) kill() {
	if l.cmd != nil && l.cmd.Process != nil {
		_, _ = l.cmd.Process.Kill(), l.cmd.Wait()
	}
}

// terminate stops the listener as a service manager does.
func (l *Listener) terminate() {
	l.t.Helper()
	if err := cmp.Or(l.cmd.Process.Signal(syscall.SIGTERM), l.cmd.Wait()); err != nil {
		l.t.Error("the listener did not stop cleanly:", err)
	}
}

// Restart kills the listener and starts it again, with more environment variables.
func (l *Listener) Restart(env ...string) {
	l.t.Helper()
	l.kill()
	l.cmd, l.env = exec.Command(l.argv[0], l.argv[1:]...), append(l.env, env...)
	l.cmd.Env, l.cmd.Stderr = l.env, l.t.Output()
	out, err := l.cmd.StdoutPipe()
	if err = cmp.Or(err, l.cmd.Start()); err == nil {
		_, err = fmt.Fscanf(out, "runner listening on %s", &l.URL)
	}
	if err != nil {
		l.t.Fatal("the listener did not start:", err)
	}
}

// Sum returns a hexadecimal SHA-256.
func Sum(text string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(text))) }

// Response has status 0 if the request failed.
type Response struct {
	t      *testing.T
	Status int
	Body   string
}

// Send makes one signed request. A body other than a string is sent as JSON.
// headers are names and values.
func (l *Listener) Send(ctx context.Context, route string, body any, headers ...string) Response {
	text, raw := body.(string)
	if !raw && body != nil {
		encoded, _ := json.Marshal(body)
		text = string(encoded)
	}
	method, path, _ := strings.Cut(route, " ")
	req, err := http.NewRequestWithContext(ctx, method, l.URL+path, strings.NewReader(text))
	if err != nil {
		return Response{l.t, 0, err.Error()}
	}
	stamp, mac := fmt.Sprint(time.Now().UnixMilli()), hmac.New(sha256.New, []byte(secret))
	mac.Write([]byte(stamp + "\n" + Sum(text)))
	for pair := range slices.Chunk(append([]string{"authorization", "Bearer " + secret, "x-science-execution-timestamp", stamp,
		"x-science-execution-signature", hex.EncodeToString(mac.Sum(nil))}, headers...), 2) {
		req.Header.Set(pair[0], pair[1])
	}
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return Response{l.t, 0, err.Error()}
	}
	defer res.Body.Close()
	data, err := io.ReadAll(res.Body)
	if err != nil {
		return Response{l.t, 0, err.Error()}
	}
	return Response{l.t, res.StatusCode, string(data)}
}

// Call is Send with the control plane's five attempts after 503.
func (l *Listener) Call(route string, body any, headers ...string) (r Response) {
	ctx, cancel := context.WithTimeout(l.t.Context(), waittest.Limit(l.t))
	defer cancel()
	for range 5 {
		if r = l.Send(ctx, route, body, headers...); r.Status != http.StatusServiceUnavailable {
			break
		}
	}
	return r
}

// Want requires a status and parts of the body.
func (r Response) Want(status int, parts ...string) Response {
	r.t.Helper()
	if r.Status != status || slices.ContainsFunc(parts, func(p string) bool { return !strings.Contains(r.Body, p) }) {
		r.t.Fatalf("got %d %.2000s\nwant %d with %q", r.Status, r.Body, status, parts)
	}
	return r
}

// Field returns a top-level string of the body.
func (r Response) Field(name string) string {
	r.t.Helper()
	var o Object
	if err := json.Unmarshal([]byte(r.Body), &o); err != nil || o[name] == nil {
		r.t.Fatalf("no %s in %s", name, r.Body)
	}
	return fmt.Sprint(o[name])
}

// Await polls a route until its response has part.
func (l *Listener) Await(route, part string) Response {
	l.t.Helper()
	var r Response
	waittest.For(l.t, part+" from "+route, func() error {
		if r = l.Call(route, nil); r.Status == http.StatusOK && !strings.Contains(r.Body, part) {
			return errors.New(r.Body)
		}
		return nil
	})
	return r.Want(http.StatusOK, part)
}

// Epoch returns a permission epoch without network access.
func Epoch() Object {
	return Object{"id": "epoch", "sessionId": "s", "environmentRevisionId": "audit-only", "networkPolicy": "none", "mounts": []Object{{"source": "workspace", "mode": "read-write"}}}
}

// Request returns an execution request for the workspace p/s. fields override its defaults.
func Request(code string, fields Object) Object {
	req := Object{"executionId": rand.Text(), "agentId": "main", "code": code, "runnerWorkspaceKey": "p/s", "workspaceRoot": "unused", "permissionEpoch": Epoch()}
	maps.Copy(req, fields)
	return req
}

// Shell runs a command synchronously.
func (l *Listener) Shell(code string, fields Object) Response {
	return l.Call("POST /execute-shell", Request(code, fields))
}

// Submit starts a command in the background.
func (l *Listener) Submit(id, workspace, code string) Response {
	return l.Send(l.t.Context(), "POST /shell-executions", Request(code, Object{"executionId": id, "runnerWorkspaceKey": workspace, "executionTimeoutMs": 1}))
}

// Execution returns the route of an execution, or of its logs or cancellation.
func Execution(method, path string) string {
	return method + " /shell-executions/" + path + "?sessionId=s&agentId=main"
}

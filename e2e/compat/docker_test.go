package compat

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// dockerListener is a skerry docker. It is called over HTTP, because make test has none of Docker's clients.
type dockerListener struct {
	t           *testing.T
	bin, socket string
	cmd         *exec.Cmd
}

// listenForDocker starts a listener from the cluster's current programs. It continues the agent's previous one.
func (c *cluster) listenForDocker(t *testing.T, token string) *dockerListener {
	return c.listenForDockerOn(t, token, "r1")
}

func (c *cluster) listenForDockerOn(t *testing.T, token, runner string) *dockerListener {
	return startDockerListener(t, c.bin, c.command(token, "docker", "--json", "--runner", runner))
}

func startDockerListener(t *testing.T, bin string, cmd *exec.Cmd) *dockerListener {
	l := &dockerListener{t: t, bin: bin, cmd: cmd}
	l.cmd.Stderr = new(strings.Builder)
	out, err := l.cmd.StdoutPipe()
	check(t, err)
	check(t, l.cmd.Start())
	t.Cleanup(func() {
		l.stop()
		if t.Failed() {
			t.Logf("%s said:\n%s", l.cmd, l.cmd.Stderr)
		}
	})
	var printed map[string]string
	check(t, json.NewDecoder(out).Decode(&printed))
	l.socket = strings.TrimPrefix(printed["DOCKER_HOST"], "unix://")
	return l
}

// stop may be called twice.
func (l *dockerListener) stop() {
	_ = l.cmd.Process.Signal(syscall.SIGTERM)
	_ = l.cmd.Wait()
	_ = os.Remove(filepath.Dir(l.socket))
}

// request takes a route as "METHOD PATH".
func (l *dockerListener) request(route, body string) (status int, text string) {
	l.t.Helper()
	method, path, _ := strings.Cut(route, " ")
	req, err := http.NewRequestWithContext(l.t.Context(), method, "http://docker/v1.52"+path, strings.NewReader(body))
	check(l.t, err)
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", l.socket)
	}
	res, err := (&http.Transport{DialContext: dial, DisableKeepAlives: true}).RoundTrip(req)
	check(l.t, err)
	defer res.Body.Close()
	data, err := io.ReadAll(res.Body)
	check(l.t, err)
	return res.StatusCode, string(data)
}

// call makes a request that must succeed.
func (l *dockerListener) call(route, body string) string {
	l.t.Helper()
	status, text := l.request(route, body)
	if status >= http.StatusBadRequest {
		l.t.Fatalf("%s: %d: %s", route, status, text)
	}
	return text
}

func (l *dockerListener) encode(value any) string {
	text, err := json.Marshal(value)
	check(l.t, err)
	return string(text)
}

func (l *dockerListener) wait(container string) int {
	l.t.Helper()
	var result struct{ StatusCode int }
	check(l.t, json.Unmarshal([]byte(l.call("POST /containers/"+container+"/wait", "")), &result))
	return result.StatusCode
}

func (l *dockerListener) logs(container string) string {
	l.t.Helper()
	return unframe(l.call("GET /containers/"+container+"/logs?stdout=1&stderr=1", ""))
}

// prints runs a script in a container.
func (l *dockerListener) prints(container, script, want string) {
	l.t.Helper()
	var created struct{ ID string }
	options := l.encode(map[string]any{"Cmd": []string{"sh", "-c", script}, "AttachStdout": true, "AttachStderr": true})
	check(l.t, json.Unmarshal([]byte(l.call("POST /containers/"+container+"/exec", options)), &created))
	if got := unframe(l.call("POST /exec/"+created.ID+"/start", "{}")); got != want {
		l.t.Errorf("%s: %s: got %q, want %q", container, script, got, want)
	}
}

// unframe joins standard output and standard error.
func unframe(stream string) (text string) {
	const header = 8
	for len(stream) >= header {
		end := header + int(binary.BigEndian.Uint32([]byte(stream[4:header])))
		text += stream[header:end]
		stream = stream[end:]
	}
	return text
}

// serves sends invalid parameters and an invalid body, so that no route has an effect or keeps streaming.
func (l *dockerListener) serves(route string) bool {
	status, text := l.request(route+"?filters=invalid&fromImage=@", "{")
	return status != http.StatusNotImplemented && !strings.Contains(text, "does not support") && !strings.Contains(text, "page not found")
}

// dockerRoutes returns the promised routes that the listener still has.
func (c *cluster) dockerRoutes(t *testing.T) (found []string) {
	l := c.listenForDocker(t, c.skerry(c.admin, "token", "create", "--agent", "docker"))
	for _, route := range []string{"GET /absent", "HEAD /absent", "GET /plugins/name/json", "POST /containers/name/absent", "GET /images/name/absent"} {
		if l.serves(route) {
			t.Errorf("%s seems to exist", route)
		}
	}
	for _, route := range promised(t, "docker") {
		if l.serves(route) {
			found = append(found, route)
		}
	}
	return found
}

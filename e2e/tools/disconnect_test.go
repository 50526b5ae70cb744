package tools

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/suitetest"
)

// relayed is a leader, a follower and a runner on loopback.
type relayed struct {
	dir, leader, follower, admin string
}

func (r *relayed) caFile() string { return r.dir + "/leader/tls/identity.pem" }

func newRelayed(t *testing.T) *relayed {
	r := &relayed{dir: t.TempDir(), leader: devtest.FreePort(t), follower: devtest.FreePort(t)}
	start := func(program, name, config string) {
		config = fmt.Sprintf("name: %s\ndata_dir: %s/%[1]s\nmetrics_listen: ''\n%[3]s\n", name, r.dir, config)
		p := &devtest.Process{T: t, Name: program, Args: []string{"--config", devtest.WriteFile(t, r.dir+"/"+name+".yaml", config)}}
		p.Start()
		t.Cleanup(func() {
			if p.Kill(); t.Failed() {
				t.Log(p.Log.String())
			}
		})
	}
	// The follower gets no vote, so the leader never changes.
	const member = "listen: %s\nadvertise: https://%[1]s\ncluster: {listen: '%s', stabilization: 1h, %s}"
	start("coordinator", "leader", fmt.Sprintf(member, r.leader, devtest.FreePort(t), "bootstrap: true"))
	(&devtest.Dev{T: t}).Eventually("the admin token", func() bool {
		secret, err := os.ReadFile(r.dir + "/leader/admin.token")
		r.admin = strings.TrimSpace(string(secret))
		return err == nil
	})
	admin := &waiter{t, r, r.leader, r.admin}
	join := func(role string) string {
		return fmt.Sprintf("join_token_file: %s", devtest.WriteFile(t, r.dir+"/"+role+".join", admin.await(`v1\.\S+`, "cluster", "join-token", "--"+role)))
	}
	start("coordinator", "follower", fmt.Sprintf(member, r.follower, devtest.FreePort(t), "join: ['https://"+r.leader+"'], "+join("coordinator")))
	start("runnerd", "runner", "coordinators: ['https://"+r.leader+"']\n"+join("runner"))
	admin.address = r.follower
	admin.await(`runner +up`, "runner", "list")
	return r
}

// waiter is an agent that calls one coordinator.
type waiter struct {
	t              *testing.T
	cluster        *relayed
	address, token string
}

func (w *waiter) command(args ...string) *exec.Cmd {
	cmd := exec.CommandContext(w.t.Context(), filepath.Join(devtest.BinDir, "skerry"), args...)
	cmd.Env = []string{"SKERRY_ENDPOINT=https://" + w.address, "SKERRY_TOKEN=" + w.token, "SKERRY_CA_FILE=" + w.cluster.caFile(), "SKERRY_CONTEXT=" + w.cluster.dir + "/none"}
	return cmd
}

// await runs skerry until its output matches pattern, and returns the match.
func (w *waiter) await(pattern string, args ...string) (match string) {
	w.t.Helper()
	(&devtest.Dev{T: w.t}).Eventually(fmt.Sprint(pattern, " from ", args), func() bool {
		out, _ := w.command(args...).Output()
		match = regexp.MustCompile(pattern).FindString(string(out))
		return match != ""
	})
	return match
}

// post returns the response body, or the text of the error.
func (w *waiter) post(ctx context.Context, path, body string) string {
	ca, err := os.ReadFile(w.cluster.caFile())
	if err != nil {
		return err.Error()
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "https://"+w.address+path, strings.NewReader(body))
	if err != nil {
		return err.Error()
	}
	req.Header = http.Header{"Authorization": {"Bearer " + w.token}, "Content-Type": {"application/json"}}
	res, err := (&http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		return err.Error()
	}
	defer res.Body.Close()
	text, _ := io.ReadAll(res.Body)
	return string(text)
}

// request starts a call and returns a function that drops its connection.
func (w *waiter) request(path, body string) (disconnect func()) {
	ctx, cancel := context.WithCancel(w.t.Context())
	var call sync.WaitGroup
	call.Go(func() { w.post(ctx, path, body) })
	w.t.Cleanup(call.Wait)
	return func() { cancel(); call.Wait() }
}

// stdio starts a call through skerry mcp. The result kills that process, or closes
// its pipes as the death of its client would.
func (w *waiter) stdio(call string, kill bool) (leave func()) {
	cmd := w.command("mcp")
	in, _ := cmd.StdinPipe()
	out, _ := cmd.StdoutPipe()
	if err := cmd.Start(); err != nil {
		w.t.Fatal(err)
	}
	fmt.Fprintln(in, `{"jsonrpc":"2.0","id":0,"method":"initialize","params":{"protocolVersion":"2025-06-18","capabilities":{},"clientInfo":{"name":"test","version":"1"}}}
{"jsonrpc":"2.0","method":"notifications/initialized"}
`+call)
	return func() {
		if kill {
			_ = cmd.Process.Kill()
		}
		_, _ = in.Close(), out.Close()
		if err := cmd.Wait(); err != nil && !kill {
			w.t.Errorf("skerry mcp: %v", err)
		}
	}
}

func toolCall(params string) string {
	return `{"jsonrpc":"2.0","id":7,"method":"tools/call","params":{` + params + `}}`
}

const longShell = `"name":"run_shell","arguments":{"command":"sleep 90","wait_ms":30000}`

// departures each start an execution, wait for it, and return a way to leave.
var departures = map[string]func(*waiter) (leave func()){
	"run_shell": func(w *waiter) func() { return w.request("/mcp", toolCall(longShell)) },
	"progress":  func(w *waiter) func() { return w.request("/mcp", toolCall(longShell+`,"_meta":{"progressToken":1}`)) },
	"execution_status": func(w *waiter) func() {
		id := w.await(`ex_\w+`, "sh", "--background", "sleep 90")
		return w.request("/mcp", toolCall(`"name":"execution_status","arguments":{"wait_ms":30000,"execution_id":"`+id+`"}`))
	},
	"cancellation": func(w *waiter) func() {
		w.request("/mcp", toolCall(longShell))
		return func() {
			w.post(w.t.Context(), "/mcp", `{"jsonrpc":"2.0","method":"notifications/cancelled","params":{"requestId":7}}`)
		}
	},
	"connect": func(w *waiter) func() {
		return w.request("/skerry.v1.ExecutionService/RunShell", `{"command":"sleep 90","options":{"waitMs":30000}}`)
	},
	"stdio-killed":      func(w *waiter) func() { return w.stdio(toolCall(longShell), true) },
	"stdio-client-dies": func(w *waiter) func() { return w.stdio(toolCall(longShell), false) },
}

func TestCompletionReachesInboxAfterClientLeaves(t *testing.T) {
	t.Parallel()
	r := newRelayed(t)
	// Completions take a second to settle, so all inboxes are read at the end.
	checks := map[string]func(*testing.T){}
	for role, address := range map[string]string{"leader": r.leader, "follower": r.follower} {
		admin := &waiter{t, r, address, r.admin}
		for _, name := range suitetest.Sample(t, 3, slices.Sorted(maps.Keys(departures))) {
			w := &waiter{t, r, address, admin.await(`sk_\w+`, "token", "create", "--agent", role+"-"+name)}
			if got := w.post(t.Context(), "/mcp", toolCall(`"name":"run_shell","arguments":{"command":"echo delivered"}`)); !strings.Contains(got, "completed") {
				t.Fatal(got)
			}
			leave := departures[name](w)
			id := w.await(`ex_\w+`, "exec", "list", "--state", "running")
			leave()
			w.await(id, "exec", "list", "--state", "running")
			admin.await(id, "exec", "cancel", id, "--json")
			checks[role+"/"+name] = func(t *testing.T) {
				got := w.post(t.Context(), "/skerry.v1.InboxService/ReadInbox", `{"waitMs":10000}`)
				if !strings.Contains(got, id) || strings.Contains(got, "echo delivered") {
					t.Errorf("inbox = %s, want only %s", got, id)
				}
			}
		}
	}
	for name, check := range checks {
		t.Run(name, check)
	}
}

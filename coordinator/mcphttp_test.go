package coordinator

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"skerry.internal/coordinator/internal/access/rules"
	"skerry.internal/internal/testkit/waittest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// tokenTransport sends a token with each request.
type tokenTransport struct {
	next  http.RoundTripper
	token string
}

func (t tokenTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", "Bearer "+t.token)
	return t.next.RoundTrip(r)
}

// mcp is a client's session over HTTP.
func (k *cluster) mcp(token string) (*sdk.ClientSession, error) { return k.mcpWith(token, nil) }

func (k *cluster) mcpWith(token string, options *sdk.ClientOptions) (*sdk.ClientSession, error) {
	transport := &http.Transport{DialContext: dial}
	k.t.Cleanup(transport.CloseIdleConnections)
	s, err := sdk.NewClient(&sdk.Implementation{Name: "test", Version: "1"}, options).Connect(k.t.Context(),
		&sdk.StreamableClientTransport{Endpoint: k.url + rules.MCPPath, HTTPClient: &http.Client{Transport: tokenTransport{transport, token}}, MaxRetries: -1}, nil)
	if err == nil {
		k.t.Cleanup(func() { _ = s.Close() })
	}
	return s, err
}

func (k *cluster) mustMCP(token string) *sdk.ClientSession {
	k.t.Helper()
	s, err := k.mcp(token)
	if err != nil {
		k.t.Fatal(err)
	}
	return s
}

func toolNames(t *testing.T, s *sdk.ClientSession) []string {
	t.Helper()
	res, err := s.ListTools(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, tool := range res.Tools {
		names = append(names, tool.Name)
	}
	return names
}

// callTool gives the text of a tool's answer, and whether it is an error.
func callTool(t testing.TB, s *sdk.ClientSession, name string, args map[string]any) (string, bool) {
	t.Helper()
	res, err := s.CallTool(t.Context(), &sdk.CallToolParams{Name: name, Arguments: args})
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return res.Content[0].(*sdk.TextContent).Text, res.IsError
}

func TestMCPOverHTTPIsForTheTokensAgent(t *testing.T) {
	virtual(t, func(t *testing.T) {
		k := start(t)
		k.runner("r1")
		token := k.token("agent", "ann")
		ann, bob := k.mustMCP(token), k.mustMCP(k.token("agent", "bob"))
		text, failed := callTool(t, ann, "run_shell", map[string]any{"command": "true"})
		if failed {
			t.Fatal(text)
		}
		id := strings.Fields(text)[1]
		if text, failed := callTool(t, ann, "execution_status", map[string]any{"execution_id": id}); failed || !strings.Contains(text, id) {
			t.Errorf("status: %s", text)
		}
		if text, failed := callTool(t, bob, "execution_status", map[string]any{"execution_id": id}); !failed || !strings.HasPrefix(text, problem.NotFound) {
			t.Errorf("another agent gets %s", text)
		}
		if text, failed := callTool(t, ann, "timer_create", map[string]any{"after_ms": 3_600_000, "message": "secret " + token}); failed || strings.Contains(text, token) {
			t.Errorf("timer: %s", text)
		}
		if text, _ := callTool(t, ann, "timer_list", nil); !strings.Contains(text, "[redacted]") || strings.Contains(text, token) {
			t.Errorf("the token shows in %s", text)
		}
		if _, err := k.mcp("sk_no"); err == nil {
			t.Error("a session without a valid token")
		}
	})
}

// What a token may not do, or no runner serves, is not offered; and asking for
// it anyway does not help.
func TestMCPListsWhatThereIs(t *testing.T) {
	virtual(t, func(t *testing.T) {
		k := start(t)
		r := k.runner("r1")
		secret := func(permissions ...string) string {
			text, _, err := k.CreateToken(t.Context(), &skerryv1.CreateTokenRequest{Subject: "ann", Permissions: permissions})
			if err != nil {
				t.Fatal(err)
			}
			return text
		}
		all, files := k.mustMCP(secret()), k.mustMCP(secret(skerryv1.PermissionFiles))
		if got := toolNames(t, all); !slices.Contains(got, "run_npu_job") || !slices.Contains(got, "environment_list") || !slices.Contains(got, "run_shell") {
			t.Errorf("all are %q", got)
		}
		got := toolNames(t, files)
		if !slices.Contains(got, "read_file") || !slices.Contains(got, "execution_logs") || slices.ContainsFunc(got, func(name string) bool {
			return strings.HasPrefix(name, "run_") || strings.HasPrefix(name, "environment_") || name == "workspace_transfer" || name == "execution_cancel"
		}) {
			t.Errorf("with files alone: %q", got)
		}
		if _, err := files.CallTool(t.Context(), &sdk.CallToolParams{Name: "run_shell", Arguments: map[string]any{"command": "true"}}); err == nil {
			t.Error("a tool that is not offered runs")
		}
		r.Report(&skerryv1.WatchWorkspacesResponse{Inventory: true, Serves: []string{skerryv1.PermissionFiles, skerryv1.PermissionShell, skerryv1.PermissionEnvironments}})
		waittest.Until(k.t, "the runner's offer is known", func() bool { return !slices.Contains(toolNames(t, all), "run_npu_job") })
		if got := toolNames(t, all); !slices.Contains(got, "environment_list") || !slices.Contains(got, "run_shell") {
			t.Errorf("without chips: %q", got)
		}
	})
}

// Ten agents that send rubbish, floods and half requests take nothing from another.
//
//skerry:test slow
func TestHostileMCPClientsHurtNobody(t *testing.T) {
	virtual(t, func(t *testing.T) {
		k := start(t)
		k.runner("r1")
		quiet := k.mustMCP(k.token("agent", "quiet"))
		usual := medianCall(t, quiet)
		ctx, stop := context.WithCancel(t.Context())
		var hostile sync.WaitGroup
		defer hostile.Wait()
		defer stop()
		bodies := []string{`[` + strings.Repeat(`{"jsonrpc":"2.0","id":1,"method":"tools/list"},`, 2000) + `{}]`, `{`, `null`, strings.Repeat("[", 1<<20),
			`{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"run_shell","arguments":{"command":7}}}`,
			`{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"execution_logs","arguments":{"execution_id":"` + strings.Repeat("x", 1<<20) + `"}}}`,
			`{"jsonrpc":"2.0","id":{},"method":"initialize","params":[]}`}
		transport := &http.Transport{DialContext: dial}
		defer transport.CloseIdleConnections()
		var sent sync.WaitGroup
		for i := range 10 {
			client := &http.Client{Transport: tokenTransport{transport, k.token("agent", fmt.Sprintf("bad%d", i))}}
			sent.Add(1)
			hostile.Go(func() {
				once := sync.OnceFunc(sent.Done)
				defer once()
				for j := i; ctx.Err() == nil; j++ {
					var body io.Reader = strings.NewReader(bodies[j%len(bodies)])
					if i == 0 { // never ends
						half, w := io.Pipe()
						defer context.AfterFunc(ctx, func() { _ = w.Close() })()
						go func() { _, _ = io.WriteString(w, `{"jsonrpc":`) }()
						body = half
						once()
					}
					req, err := http.NewRequestWithContext(ctx, http.MethodPost, k.url+rules.MCPPath, body)
					if err != nil {
						t.Error(err)
						return
					}
					req.Header.Set("Content-Type", "application/json")
					req.Header.Set("Accept", "application/json, text/event-stream")
					if res, err := client.Do(req); err == nil {
						_, _ = io.Copy(io.Discard, res.Body)
						_ = res.Body.Close()
					}
					once()
				}
			})
		}
		sent.Wait()
		took := medianCall(t, quiet)
		t.Logf("a call takes %s, beside hostile clients %s", usual, took)
		if took > max(100*time.Millisecond, 20*usual) { // twice as long on a machine with nothing else to do
			t.Error("that is too long")
		}
	})
}

// medianCall is how long a call takes.
func medianCall(t *testing.T, s *sdk.ClientSession) time.Duration {
	t.Helper()
	var all []time.Duration
	for range 21 {
		began := time.Now()
		if text, failed := callTool(t, s, "run_shell", map[string]any{"command": "true"}); failed {
			t.Fatal(text)
		}
		all = append(all, time.Since(began))
	}
	slices.Sort(all)
	return all[len(all)/2]
}

// A client hears of its own inbox alone, and goes on making calls meanwhile.
func TestMCPClientsHearOfTheirInbox(t *testing.T) {
	virtual(t, func(t *testing.T) {
		k := start(t)
		k.runner("r1")
		listen := func(agent string) (*sdk.ClientSession, chan string) {
			heard := make(chan string, 10)
			s, err := k.mcpWith(k.token("agent", agent), &sdk.ClientOptions{
				ResourceUpdatedHandler:      func(_ context.Context, r *sdk.ResourceUpdatedNotificationRequest) { heard <- r.Params.URI },
				ProgressNotificationHandler: func(_ context.Context, r *sdk.ProgressNotificationClientRequest) { heard <- r.Params.Message },
			})
			if err != nil {
				t.Fatal(err)
			}
			if err := s.Subscribe(t.Context(), &sdk.SubscribeParams{URI: "skerry://inbox"}); err != nil {
				t.Fatal(err)
			}
			return s, heard
		}
		ann, news := listen("ann")
		_, others := listen("bob")
		if text, failed := callTool(t, ann, "timer_create", map[string]any{"after_ms": 1, "message": "tea"}); failed {
			t.Fatal(text)
		}
		if got := <-news; got != "skerry://inbox" {
			t.Errorf("heard %s", got)
		}
		res, err := ann.ReadResource(t.Context(), &sdk.ReadResourceParams{URI: "skerry://inbox"})
		if err != nil || !strings.Contains(res.Contents[0].Text, "tea") {
			t.Errorf("inbox %+v %v", res, err)
		}
		select {
		case got := <-others:
			t.Errorf("another agent heard %s", got)
		default:
		}
	})
}

func TestMCPTakesNoBatches(t *testing.T) {
	virtual(t, func(t *testing.T) {
		k := start(t)
		if status, body := k.post(rules.MCPPath, k.token("agent", "ann"), ` [{"jsonrpc":"2.0","id":1,"method":"ping"}]`); status != http.StatusBadRequest || !strings.Contains(body, "one message") {
			t.Errorf("%d %s", status, body)
		}
	})
}

// Clients that name no form of answer, or one alone, get an answer that they take.
func TestMCPAnswersInTheFormThatAClientTakes(t *testing.T) {
	virtual(t, func(t *testing.T) {
		k := start(t)
		token := k.token("agent", "ann")
		const one, events = "application/json", "text/event-stream"
		for _, c := range []struct{ accept, plain, progress string }{
			{"", one, events},
			{"application/json", one, one},
			{"text/event-stream", events, events},
			{"application/json, text/plain, */*", one, events},
			{"text/html", "", ""},
		} {
			for meta, want := range map[string]string{"": c.plain, `"_meta":{"progressToken":1}`: c.progress} {
				req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, k.url+rules.MCPPath, strings.NewReader(`{"jsonrpc":"2.0","id":1,"method":"ping","params":{`+meta+`}}`))
				if err != nil {
					t.Fatal(err)
				}
				req.Header.Set("Content-Type", "application/json")
				if c.accept != "" {
					req.Header.Set("Accept", c.accept)
				}
				res, err := bearer{k.http1, token}.Do(req)
				if err != nil {
					t.Fatal(err)
				}
				_ = res.Body.Close()
				got := res.Header.Get("Content-Type")
				if (res.StatusCode == http.StatusOK) != (want != "") || want != "" && got != want {
					t.Errorf("Accept %q, params {%s}: %d %s", c.accept, meta, res.StatusCode, got)
				}
			}
		}
	})
}

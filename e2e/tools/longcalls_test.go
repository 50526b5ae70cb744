package tools

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/api/toolspec"
	"skerry.internal/internal/testkit/modeltest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// holdup counts the requests of a slow service, and keeps them waiting until it is released.
type holdup struct {
	requests atomic.Int32
	released chan struct{}
	release  func()
}

func newHoldup() *holdup {
	h := &holdup{released: make(chan struct{})}
	h.release = sync.OnceFunc(func() { close(h.released) })
	return h
}

func (h *holdup) wait(ctx context.Context) {
	h.requests.Add(1)
	select {
	case <-h.released:
	case <-ctx.Done():
	}
}

// giveUpAndRepeat calls a tool through skerry mcp, and cancels the call after three progress
// notifications with a text. It repeats the call, releases the work while that waits, and returns its text.
func giveUpAndRepeat(t *testing.T, d *devtest.Dev, token, profile, tool string, args devtest.ToolArgs, progress string, release func()) string {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var notifications atomic.Int32
	var released sync.Once
	cmd := exec.CommandContext(t.Context(), filepath.Join(devtest.BinDir, "skerry"), "mcp", "--profile", profile)
	cmd.Env = append(d.Env(), "SKERRY_TOKEN="+token)
	s, err := sdk.NewClient(&sdk.Implementation{Name: "e2e"}, &sdk.ClientOptions{ProgressNotificationHandler: func(_ context.Context, r *sdk.ProgressNotificationClientRequest) {
		if r.Params.ProgressToken == "second" {
			released.Do(release)
		} else if strings.Contains(r.Params.Message, progress) && notifications.Add(1) == 3 {
			cancel()
		}
	}}).Connect(t.Context(), &sdk.CommandTransport{Command: cmd}, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if res, err := s.CallTool(ctx, &sdk.CallToolParams{Meta: sdk.Meta{"progressToken": "first"}, Name: tool, Arguments: args}); ctx.Err() == nil {
		t.Fatalf("%s ended without progress: %v, %v", tool, res, err)
	}
	res, err := s.CallTool(t.Context(), &sdk.CallToolParams{Meta: sdk.Meta{"progressToken": "second"}, Name: tool, Arguments: args})
	if err != nil {
		t.Fatal(err)
	}
	text, _ := json.Marshal(res.Content)
	return string(text)
}

// slowLibrary is a source with a slow tool, and a file that stalls after its first half and changes from its third download on.
func slowLibrary(t *testing.T, tool, file *holdup) *httptest.Server {
	mux, server := http.NewServeMux(), sdk.NewServer(&sdk.Implementation{Name: "library"}, nil)
	site := httptest.NewServer(mux)
	t.Cleanup(site.Close)
	sdk.AddTool(server, &sdk.Tool{Name: "find"}, func(context.Context, *sdk.CallToolRequest, struct{}) (*sdk.CallToolResult, any, error) {
		return nil, devtest.ToolArgs{"records": []int{}, "artifacts": []any{toolspec.Candidate{ID: "a", SourceURL: site.URL + "/file?key=hush", LogicalName: "genes.csv", RecordID: "GSE1"}}}, nil
	})
	sdk.AddTool(server, &sdk.Tool{Name: "align"}, func(ctx context.Context, _ *sdk.CallToolRequest, _ struct{}) (*sdk.CallToolResult, any, error) {
		tool.wait(ctx)
		return nil, devtest.ToolArgs{"aligned": true}, nil
	})
	mux.Handle("/mcp", sdk.NewStreamableHTTPHandler(func(*http.Request) *sdk.Server { return server }, &sdk.StreamableHTTPOptions{Stateless: true}))
	mux.HandleFunc("/file", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Length", "8")
		fmt.Fprint(w, "a,b\n")
		_ = http.NewResponseController(w).Flush()
		file.wait(r.Context())
		fmt.Fprintf(w, "1,%d\n", max(2, file.requests.Load()))
	})
	return site
}

func TestInterruptedCallsContinue(t *testing.T) {
	t.Parallel()
	held := map[string]*holdup{}
	for _, name := range []string{"task", "invoke_agent", "agent_spawn", "by id", "judge", "align", "file"} {
		held[name] = newHoldup()
	}
	site := slowLibrary(t, held["align"], held["file"])
	config := devtest.ModelConfig(t, "request_fields: {chat_template_kwargs: {extra: true}}", func(r modeltest.Request) modeltest.Reply {
		if h := held[r.Last()]; h != nil {
			h.wait(r.HTTP.Context())
			return modeltest.Reply{Text: fmt.Sprintf("answer %d, %t", h.requests.Load(), r.Kwargs["extra"])}
		} else if strings.Contains(r.Last(), "poem") {
			held["judge"].wait(r.HTTP.Context())
			return modeltest.Reply{Text: "SCORE: 10"}
		}
		return devtest.Obey(r)
	})
	d := devtest.NewModelDev(t, strings.Replace(config, "{model:", fmt.Sprintf("{sources: {library: {url: '%s/mcp', download_from: ['%s'], license: CC0}}, model:", site.URL, site.Listener.Addr()), 1))
	var cases sync.WaitGroup // they mostly wait, so they take no slots of -parallel
	defer cases.Wait()
	run := func(name string, test func(t *testing.T, token string)) {
		_, token := d.Agent(strings.ReplaceAll(name, "_", "-"))
		cases.Go(func() { t.Run(name, func(t *testing.T) { test(t, token) }) })
	}

	for tool, c := range map[string]struct {
		profile string
		args    devtest.ToolArgs
	}{
		"task":         {"sciencediscovery", devtest.ToolArgs{"description": "x", "prompt": "task"}},
		"invoke_agent": {"relavium", devtest.ToolArgs{"nodeId": "general-purpose", "input": "invoke_agent"}},
		"agent_spawn":  {"agentscope", devtest.ToolArgs{"agent_id": "general-purpose", "label": "a", "task": "agent_spawn", "timeout_seconds": 600}},
	} {
		run(tool, func(t *testing.T, token string) {
			devtest.WantTexts(t, giveUpAndRepeat(t, d, token, c.profile, tool, c.args, "waiting for the model", held[tool].release), "answer 1, true")
			delete(c.args, "label")
			d.MCPAt(t, token, "?profile="+c.profile).WantTask("completed", tool, c.args, "answer 2")
		})
	}

	// The TypeScript SDK cancels by a notification, and leaves the request open.
	run("cancelled-by-id", func(t *testing.T, token string) {
		post := func(token, body string) string {
			req, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, d.Ready.Endpoint+"/mcp", strings.NewReader(body))
			req.Header.Set("Content-Type", "application/json")
			res, err := devtest.BearerTransport{Next: &http.Transport{DisableKeepAlives: true}, Token: token}.RoundTrip(req)
			if err != nil {
				return err.Error()
			}
			defer res.Body.Close()
			text, _ := io.ReadAll(res.Body)
			return string(text)
		}
		response := make(chan string, 1)
		go func() {
			response <- post(token, `{"jsonrpc":"2.0","id":7,"method":"tools/call","params":{"name":"task","arguments":{"description":"x","prompt":"by id"}}}`)
		}()
		d.Eventually("the model is called", func() bool { return held["by id"].requests.Load() == 1 })
		post(token, `{"jsonrpc":"2.0","method":"notifications/cancelled","params":{"requestId":7}}`)
		if got := <-response; !strings.Contains(got, "repeat the same call") {
			t.Fatal(got)
		}
		held["by id"].release()
		s := d.MCPAt(t, token, "")
		d.AwaitText(s, "task_list", devtest.ToolArgs{}, `"completed"`)
		s.WantTask("completed", "task", devtest.ToolArgs{"description": "x", "prompt": "by id"}, "answer 1")
	})

	run("mcp_call", func(t *testing.T, token string) {
		args := devtest.ToolArgs{"server": "library", "tool": "align"}
		d.MCPAt(t, token, "").Says("mcp__library__find", nil) // starts the worker
		devtest.WantTexts(t, giveUpAndRepeat(t, d, token, "relavium", "mcp_call", args, "mcp_call has run for", held["align"].release), "aligned", "nothing ran twice")
		if n := held["align"].requests.Load(); n != 1 {
			t.Errorf("%d calls", n)
		}
	})

	run("create_evolve_run", func(t *testing.T, token string) {
		args := devtest.ToolArgs{"statement": "s", "howScored": "h", "mode": "llm_judge", "rubric": "r", "startingPointText": "poem", "expansions": 4, "workers": 1,
			"split": devtest.ToolArgs{"rolloutShards": 4, "gateShards": 8, "testShards": 0, "shardRows": 1, "seed": 1}}
		devtest.WantTexts(t, giveUpAndRepeat(t, d, token, "sciencediscovery", "create_evolve_run", args, "probing", held["judge"].release), "already solved", "nothing ran twice")
		if n := held["judge"].requests.Load(); n != 8 {
			t.Errorf("%d gradings", n)
		}
	})

	for tool, profile := range map[string]string{"run_command": "relavium", "execute": "agentscope"} {
		run(tool, func(t *testing.T, token string) {
			const script = "echo x >> runs; until [ -e go ]; do sleep 0.1; done; echo runs: $(wc -l < runs)"
			args := devtest.ToolArgs{"command": script, "timeout": 3000}
			if tool == "run_command" {
				args = devtest.ToolArgs{"command": "sh", "args": []string{"-c", script}}
			}
			s := d.MCPAt(t, token, "?profile="+profile)
			release := func() { s.Tool("run_shell", devtest.ToolArgs{"command": "touch go", "concurrent": true}) }
			devtest.WantTexts(t, giveUpAndRepeat(t, d, token, profile, tool, args, "has run for", release), "runs: 1", "nothing ran twice")
			s.Says(tool, args, "runs: 2")
		})
	}

	run("artifact_download", func(t *testing.T, token string) {
		pick := func(s devtest.MCPSession) devtest.ToolArgs {
			return devtest.ToolArgs{"mcpInvocationId": s.Says("mcp__library__find", nil)["invocationId"], "candidateId": "a"}
		}
		s := d.MCPAt(t, token, "?profile=sciencediscovery")
		args := pick(s)
		text := giveUpAndRepeat(t, d, token, "sciencediscovery", "artifact_download", args, "4 of 8 bytes", held["file"].release)
		job := s.Says("artifact_download", args, "completed")
		devtest.WantTexts(t, text, job["jobId"].(string), "artifact: genes.csv")
		if n := held["file"].requests.Load(); n != 1 {
			t.Errorf("%d requests", n)
		}
		s.Says("list_artifacts", nil, "mcp_download from library: "+site.URL+"/file; license: CC0; job: "+job["jobId"].(string)+"; record: GSE1")
		s.Says("get_file_provenance", devtest.ToolArgs{"path": job["finalPath"]}, "version 1 of artifact genes.csv")
		d.Client(token).Sh(t, "rm downloads/genes.csv")
		s.Says("artifact_download", args, "completed")
		s.Says("read_file", devtest.ToolArgs{"path": job["finalPath"]}, "1,2")

		other := d.SessionUnder(t, "other", nil)
		second := other.Says("artifact_download", pick(other), "completed")
		other.Says("read_artifact", devtest.ToolArgs{"name": second["jobId"].(string) + "/genes.csv"}, "1,3")
		private := d.SessionUnder(t, "private", &skerryv1.ToolPolicy{DeniedTools: []string{"declare_artifact"}})
		private.Says("artifact_download", pick(private), "completed")
		private.Says("list_artifacts", nil, "2 artifacts")
	})

	run("plans", func(t *testing.T, token string) {
		plan := func(step string) string { return `{"plan":[{"step":"` + step + `","status":"pending"}]}` }
		s := d.MCPAt(t, token, "?profile=sciencediscovery")
		s.Says("update_plan", devtest.ToolArgs{"plan": []any{devtest.ToolArgs{"step": "the parent's step", "status": "pending"}}})
		s.WantTask("completed", "task", devtest.ToolArgs{"description": "x", "prompt": "call update_plan " + plan("a step of a task")}, plan("a step of a task"))
		s.WantTask("completed", "invoke_agent", devtest.ToolArgs{"nodeId": "general-purpose", "input": "call update_plan " + plan("a shared step")})
		s.Says("query_graph", devtest.ToolArgs{"query": "step"}, "the parent's step", "a step of a task", "a shared step", "plans/subagent")
	})
}

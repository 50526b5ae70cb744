package sources

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"skerry.internal/cmd/runnerd-tools/internal/outbound"
	"skerry.internal/cmd/runnerd-tools/internal/toolkit"
	"skerry.internal/internal/api/toolspec"
	"skerry.internal/proto/problem"
)

const serverKey = "key-of-the-server"

func TestMain(m *testing.M) {
	if os.Getenv("TEST_MCP_SERVER") != "" {
		_ = newServer().Run(context.Background(), &sdk.StdioTransport{})
		return
	}
	m.Run()
}

// newServer has tools that return their arguments as the result, and two that misbehave.
func newServer(more ...string) *sdk.Server {
	s := sdk.NewServer(&sdk.Implementation{Name: "test"}, nil)
	for _, name := range append(more, "db.query", "a.b", "a/b", "crash", "hang") {
		s.AddTool(&sdk.Tool{Name: name, InputSchema: map[string]string{"type": "object"}}, func(ctx context.Context, req *sdk.CallToolRequest) (*sdk.CallToolResult, error) {
			switch name {
			case "crash":
				fmt.Fprintln(os.Stderr, "crashed with", serverKey)
				os.Exit(1)
			case "hang":
				<-ctx.Done()
			}
			res := &sdk.CallToolResult{}
			return res, json.Unmarshal(req.Params.Arguments, res)
		})
	}
	return s
}

func open(t *testing.T, settings toolspec.Source, client outbound.Client) *source {
	t.Setenv("KEY", serverKey)
	settings.Name, settings.Timeout, settings.KeyVariable = "db", time.Minute, "KEY"
	s := newSource(settings, client, t.TempDir())
	t.Cleanup(func() {
		s.server.mu.Lock()
		defer s.server.mu.Unlock()
		if s.server.session != nil {
			_ = s.server.session.Close()
		}
	})
	return s
}

func stdioSource(t *testing.T) *source {
	return open(t, toolspec.Source{Command: os.Args[:1], Env: map[string]string{"TEST_MCP_SERVER": "1"}}, outbound.Client{})
}

func expect(t *testing.T, s *source, tool, args, want string) {
	t.Helper()
	r, err := s.callForRecords(t.Context(), toolkit.Call{}, toolspec.SourceCall{Tool: tool, Args: json.RawMessage(args)})
	if got := fmt.Sprint(r.Text, problem.Of(err).GetReason(), err); !strings.Contains(got, want) || strings.Contains(got, serverKey) {
		t.Errorf("%s %.200s: got %.500s, want %s", tool, args, got, want)
	}
}

func textResult(text string) string {
	return fmt.Sprintf(`{"content":[{"type":"text","text":%q}]}`, text)
}

func TestResults(t *testing.T) {
	s := stdioSource(t)
	largest := strings.Repeat("a", 1<<20-len(textResult("")))
	for _, c := range [][3]string{
		{"db.query", "", `"warnings":[],"attribution":"db","license":"unknown","records":[]`},
		{"db_query", textResult("plain"), `"records":[{"type":"text","text":"plain"}]`},
		{"db_query", fmt.Sprintf("%q", textResult("in a string")), "in a string"},
		{"db_query", textResult(`{"records":[1,2],"license":"CC0","next":"c2"}`), `"license":"CC0","records":[1,2],"data":{"next":"c2"}`},
		{"db_query", `{"structuredContent":{"records":7}}`, `"records":[{"records":7}]`},
		{"db_query", `{"content":[{"type":"resource_link","uri":"https://a.example/f","name":"f","size":3}]}`, `{"id":"link-1","sourceUrl":"https://a.example/f","logicalName":"f","expectedBytes":3}`},
		{"db_query", `{"content":[{"type":"image","mimeType":"image/png","data":"AAAA"}]}`, `"records":["[image/png in the structured result]"]`},
		{"db_query", `{"isError":true}`, problem.UpstreamFailed},
		{"db_query", textResult(serverKey), "[redacted]"},
		{"db_query", textResult(largest), "1 records"},
		{"db_query", textResult(largest + "a"), problem.LimitExceeded},
		{"db_query", "[1]", "not a JSON object"},
		{"a_b", "", "could mean"},
		{"a/b", "", "0 records"},
		{"absent", "", problem.NotFound},
	} {
		expect(t, s, c[0], c[1], c[2])
	}
}

func TestStdioServerRestarts(t *testing.T) {
	s := stdioSource(t)
	expect(t, s, "crash", "", problem.UpstreamFailed)
	expect(t, s, "db.query", "", "0 records")
	s.Timeout = 10 * time.Millisecond
	expect(t, s, "hang", "", problem.LimitExceeded)
	s.Timeout = time.Minute
	expect(t, s, "db.query", "", "0 records")
}

func TestServerThatCannotStart(t *testing.T) {
	expect(t, open(t, toolspec.Source{Command: []string{t.TempDir() + "/absent"}}, outbound.Client{}), "x", "", "no such file")
	expect(t, open(t, toolspec.Source{Command: []string{"sh", "-c", "echo bad $KEY >&2"}}, outbound.Client{}), "x", "", "bad [redacted]")
}

func TestHTTPServerRestarts(t *testing.T) {
	var handler atomic.Pointer[sdk.StreamableHTTPHandler]
	restart := func(tools ...string) {
		server := newServer(tools...)
		handler.Store(sdk.NewStreamableHTTPHandler(func(*http.Request) *sdk.Server { return server }, nil))
	}
	web := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer "+serverKey {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		handler.Load().ServeHTTP(w, r)
	}))
	t.Cleanup(web.Close)
	s := open(t, toolspec.Source{Service: toolspec.Service{URL: web.URL}}, outbound.New(web.Client()))
	for range 2 {
		restart()
		expect(t, s, "db.query", "", "0 records")
	}
	var more []string
	for i := range 996 {
		more = append(more, fmt.Sprintf("z%04d", i+6))
	}
	restart(more...)
	expect(t, s, "z1000", "", "0 records")
	expect(t, s, "z1001", "", problem.NotFound)
	t.Setenv("KEY", "wrong")
	expect(t, s, "db.query", "", "Unauthorized")
}

package mcp

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"

	"connectrpc.com/connect"
	sdk "github.com/modelcontextprotocol/go-sdk/mcp"
)

// stuckWorker holds a call to a worker until that call is cancelled or the test ends.
type stuckWorker struct {
	largeAPI
	end       chan struct{}
	cancelled *bool
}

func (w stuckWorker) Connection() (connect.HTTPClient, string, connect.ClientOption) {
	_, base, options := w.largeAPI.Connection()
	return w, base, options
}

func (w stuckWorker) Do(r *http.Request) (*http.Response, error) {
	if strings.HasSuffix(r.URL.Path, "/CallWorker") {
		select {
		case <-r.Context().Done():
			*w.cancelled = true
		case <-w.end:
		}
	}
	return w.largeAPI.Do(r)
}

// A worker keeps a result for a repeated call only if it learns that the first caller left.
func TestWorkersLearnOfADisconnectInEveryProtocolVersion(t *testing.T) {
	for _, version := range []string{"", "2025-03-26", "2025-11-25"} {
		for tool, arguments := range map[string]string{"task": `{"description":"a","prompt":"a"}`, "invoke_agent": `{"nodeId":"a"}`, "mcp_call": `{"server":"a","tool":"a"}`} {
			synctest.Test(t, func(t *testing.T) {
				api := stuckWorker{end: make(chan struct{}), cancelled: new(bool)}
				defer close(api.end)
				server := NewServer(Clients{API: api}, Config{})
				ctx, disconnect := context.WithCancel(WithRequest(t.Context(), Selection{}, nil, func(string) bool { return true }))
				body := `{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"` + tool + `","arguments":` + arguments + `}}`
				r := httptest.NewRequestWithContext(ctx, http.MethodPost, "/mcp", nil)
				r.Header = http.Header{"Content-Type": {"application/json"}, "Mcp-Protocol-Version": {version}}
				go HTTP(func(*http.Request) *sdk.Server { return server })(httptest.NewRecorder(), r, []byte(body))
				synctest.Wait()
				disconnect()
				if synctest.Wait(); !*api.cancelled {
					t.Errorf("%s in version %q: the worker still has a caller", tool, version)
				}
			})
		}
	}
}

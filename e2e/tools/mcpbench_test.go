//go:build bench

package tools

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// TestMeasureMCPCalls prints what a call by MCP adds to the same call of the API,
// for make bench. It judges nothing.
func TestMeasureMCPCalls(t *testing.T) {
	d := devtest.New(t)
	c, token := d.Agent("measured")
	byHTTP, byStdio := d.MCPOverHTTP(t, token), d.MCP(t, "SKERRY_TOKEN="+token, "SKERRY_ENDPOINT="+d.Ready.Endpoint)
	plain := &http.Client{Transport: devtest.BearerTransport{Next: &http.Transport{}, Token: token}}
	defer plain.CloseIdleConnections()
	ways := []struct {
		name string
		call func()
	}{
		{"Connect", func() {
			if _, err := c.Executions.RunShell(t.Context(), connect.NewRequest(&skerryv1.RunShellRequest{Command: "true"})); err != nil {
				t.Fatal(err)
			}
		}},
		{"MCP by a plain POST", func() { plainCall(t, d.Ready.Endpoint+"/mcp", plain, "run_shell", `{"command":"true"}`) }},
		{"MCP by HTTP", func() { byHTTP.Good("run_shell", map[string]any{"command": "true"}) }},
		{"skerry mcp", func() { byStdio.Good("run_shell", map[string]any{"command": "true"}) }},
	}
	const rounds = 400
	took := make([][]time.Duration, len(ways))
	more := make([][]time.Duration, len(ways)) // than the first way, in the same round
	for round := range rounds {
		now := make([]time.Duration, len(ways))
		for i := range ways { // in turn, each after each, so that noise hits all
			at := (round + i) % len(ways)
			began := time.Now()
			ways[at].call()
			now[at] = time.Since(began)
		}
		for i := range ways {
			took[i], more[i] = append(took[i], now[i]), append(more[i], now[i]-now[0])
		}
	}
	for i, w := range ways {
		slices.Sort(took[i])
		slices.Sort(more[i])
		t.Logf("run_shell true, p50 of %d: %-19s %v, adds %v (budget 2 ms for a plain POST)", rounds, w.name, took[i][rounds/2].Round(10*time.Microsecond), more[i][rounds/2].Round(10*time.Microsecond))
	}
}

// plainCall calls a tool without a client library, so that its own time counts for nothing.
func plainCall(t *testing.T, url string, client *http.Client, tool, args string) {
	t.Helper()
	body := fmt.Sprintf(`{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":%q,"arguments":%s}}`, tool, args)
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Accept", "application/json, text/event-stream")
	req.Header.Set("Content-Type", "application/json")
	res, err := client.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	answer, err := io.ReadAll(res.Body)
	if err != nil || res.StatusCode != http.StatusOK || !strings.Contains(string(answer), `"state":"completed"`) {
		t.Fatalf("%s %s %v", res.Status, answer, err)
	}
}

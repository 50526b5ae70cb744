//go:build bench

package tools

import (
	"os/exec"
	"slices"
	"testing"
	"time"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"skerry.internal/e2e/internal/devtest"
)

// TestMeasureSourceCall compares mcp_call with the same client calling the reference server over stdio.
func TestMeasureSourceCall(t *testing.T) {
	through := newSourcesDev(t).SessionUnder(t, "measured", nil)
	session, err := sdk.NewClient(&sdk.Implementation{Name: "e2e", Version: "1"}, nil).Connect(t.Context(), &sdk.CommandTransport{Command: exec.Command("node", referenceServer)}, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = session.Close() }()
	measure := func(s devtest.MCPSession, tool string, args devtest.ToolArgs) time.Duration {
		began := time.Now()
		s.Says(tool, args, "Echo: hello")
		return time.Since(began).Round(10 * time.Microsecond)
	}
	const rounds = 1000
	args := devtest.ToolArgs{"message": "hello"}
	direct, added := make([]time.Duration, rounds), make([]time.Duration, rounds)
	for i := range rounds {
		direct[i] = measure(devtest.MCPSession{T: t, ClientSession: session}, "echo", args)
		added[i] = measure(through, "mcp_call", devtest.ToolArgs{"server": "everything", "tool": "echo", "args": args}) - direct[i]
	}
	first := added[0]
	slices.Sort(direct)
	slices.Sort(added)
	t.Logf("echo, p50 of %d: direct %v, mcp_call adds %v (p99 %v, first call %v; budget 5 ms)", rounds, direct[rounds/2], added[rounds/2], added[rounds*99/100], first)
}

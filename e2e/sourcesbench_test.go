//go:build bench

package e2e

import (
	"os/exec"
	"slices"
	"testing"
	"time"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"
)

// TestMeasureSourceCall compares mcp_call with the same client calling the reference server over stdio.
func TestMeasureSourceCall(t *testing.T) {
	through := newSourcesDev(t).sessionUnder(t, "measured", nil)
	session, err := sdk.NewClient(&sdk.Implementation{Name: "e2e", Version: "1"}, nil).Connect(t.Context(), &sdk.CommandTransport{Command: exec.Command("node", referenceServer)}, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = session.Close() }()
	measure := func(s mcpSession, tool string, args toolArgs) time.Duration {
		began := time.Now()
		s.says(tool, args, "Echo: hello")
		return time.Since(began).Round(10 * time.Microsecond)
	}
	const rounds = 1000
	args := toolArgs{"message": "hello"}
	direct, added := make([]time.Duration, rounds), make([]time.Duration, rounds)
	for i := range rounds {
		direct[i] = measure(mcpSession{t, session}, "echo", args)
		added[i] = measure(through, "mcp_call", toolArgs{"server": "everything", "tool": "echo", "args": args}) - direct[i]
	}
	first := added[0]
	slices.Sort(direct)
	slices.Sort(added)
	t.Logf("echo, p50 of %d: direct %v, mcp_call adds %v (p99 %v, first call %v)", rounds, direct[rounds/2], added[rounds/2], added[rounds*99/100], first)
}

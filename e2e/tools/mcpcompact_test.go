package tools

import (
	"encoding/json"
	"strings"
	"testing"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"skerry.internal/e2e/internal/devtest"
)

func TestCompactResultsAreSmall(t *testing.T) {
	d := devtest.New(t)
	c, token := d.Agent("ann")
	s := d.MCPAt(t, token, "?compact=1")
	encoded := func(tool string, args map[string]any) string {
		res, err := s.CallTool(t.Context(), &sdk.CallToolParams{Name: tool, Arguments: args})
		if err != nil || res.IsError {
			t.Fatal(res, err)
		}
		b, err := json.Marshal(res)
		if err != nil {
			t.Fatal(err)
		}
		t.Logf("%s: %d bytes", tool, len(b))
		return string(b)
	}
	if got := encoded("run_shell", map[string]any{"command": "echo hi", "wait_ms": 30000}); len(got) > 400 || !strings.Contains(got, `\nhi\n`) {
		t.Error(got)
	}
	for range 39 {
		c.Sh(t, "exit 3 # "+strings.Repeat(`a && b > "c" `, 40))
	}
	if got := encoded("execution_status", nil); len(got) > 5000 || strings.Count(got, "exit 3 #") != 39 {
		t.Error(got)
	}
}

func TestReadInboxReceivesATimer(t *testing.T) {
	d := devtest.Shared(t)
	_, token := d.Agent("ann")
	s := d.MCPOverHTTP(t, token)
	s.WantReason("INVALID_ARGUMENT", "after_ms", "timer_create", map[string]any{"after_ms": 0, "message": "never"})
	s.Good("timer_create", map[string]any{"afterMs": "50", "at": "", "message": "check the loss"})
	text, out := s.Good("read_inbox", map[string]any{"wait_ms": 7200000})
	if !strings.Contains(text, "check the loss") || !strings.Contains(text, "wait_ms was reduced to its maximum, 3600000") {
		t.Error(text)
	}
	if text, _ := s.Good("read_inbox", map[string]any{"after": out["nextCursor"]}); !strings.HasPrefix(text, "0 entries") {
		t.Error(text)
	}
}

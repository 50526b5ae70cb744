package devtest

import (
	"encoding/json"
	"net/http"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"connectrpc.com/connect"
	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

type ToolArgs = map[string]any

// Says calls a tool and checks its text.
func (s MCPSession) Says(name string, args ToolArgs, want ...string) map[string]any {
	s.T.Helper()
	text, out := s.Good(name, args)
	for _, part := range want {
		if !strings.Contains(text, part) {
			s.T.Fatalf("%s %v: no %q in %s", name, args, part, text)
		}
	}
	return out
}

// MCPSession is a client of the real skerry mcp over its standard input and output.
type MCPSession struct {
	T *testing.T
	*sdk.ClientSession
}

func (d *Dev) MCP(t *testing.T, env ...string) MCPSession {
	t.Helper()
	cmd := exec.Command(filepath.Join(BinDir, "skerry"), "mcp")
	cmd.Env = append(d.Env(), env...)
	s, err := sdk.NewClient(&sdk.Implementation{Name: "e2e", Version: "1"}, nil).Connect(t.Context(), &sdk.CommandTransport{Command: cmd}, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Errorf("skerry mcp: %v", err)
		}
	})
	return MCPSession{t, s}
}

// MCPOverHTTP is a client of the coordinator's own endpoint.
func (d *Dev) MCPOverHTTP(t *testing.T, token string) MCPSession {
	t.Helper()
	return d.MCPAt(t, token, "")
}

// MCPAt is mcpHTTP with a query, such as "?compact=1".
func (d *Dev) MCPAt(t *testing.T, token, query string) MCPSession {
	t.Helper()
	transport := BearerTransport{&http.Transport{}, token}
	s, err := sdk.NewClient(&sdk.Implementation{Name: "e2e", Version: "1"}, nil).Connect(t.Context(),
		&sdk.StreamableClientTransport{Endpoint: d.Ready.Endpoint + "/mcp" + query, HTTPClient: &http.Client{Transport: transport}}, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Errorf("session over HTTP: %v", err)
		}
		transport.Next.CloseIdleConnections()
	})
	return MCPSession{t, s}
}

type BearerTransport struct {
	Next  *http.Transport
	Token string
}

// RoundTrip implements http.RoundTripper.
func (b BearerTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", "Bearer "+b.Token)
	return b.Next.RoundTrip(r)
}

// Tool calls a tool and gives its text blocks and its JSON.
func (s MCPSession) Tool(name string, args map[string]any) (string, map[string]any, bool) {
	s.T.Helper()
	res, err := s.CallTool(s.T.Context(), &sdk.CallToolParams{Name: name, Arguments: args})
	if err != nil {
		s.T.Fatalf("%s: %v", name, err)
	}
	var text strings.Builder
	for _, c := range res.Content {
		if block, ok := c.(*sdk.TextContent); ok { // others are links
			text.WriteString(block.Text + "\n")
		}
	}
	b, err := json.Marshal(res.StructuredContent)
	if err != nil {
		s.T.Fatal(err)
	}
	var out map[string]any
	if err := json.Unmarshal(b, &out); err != nil {
		s.T.Fatalf("%s gave %s", name, b)
	}
	return text.String(), out, res.IsError
}

func (s MCPSession) Good(name string, args map[string]any) (string, map[string]any) {
	s.T.Helper()
	text, out, failed := s.Tool(name, args)
	if failed {
		s.T.Fatalf("%s %v: %s", name, args, text)
	}
	return text, out
}

func (s MCPSession) WantReason(reason, field, name string, args map[string]any) {
	s.T.Helper()
	text, out, failed := s.Tool(name, args)
	e, _ := out["error"].(map[string]any)
	if !failed || e["reason"] != reason || (field != "" && e["field"] != field) || !strings.HasPrefix(text, reason) {
		s.T.Errorf("%s %.200v: %.500s", name, args, text)
	}
}

// Answers calls a tool with JSON arguments. Its text, also that of an error, must have the parts.
func (s MCPSession) Answers(name, arguments string, parts ...string) {
	s.T.Helper()
	var args map[string]any
	if err := json.Unmarshal([]byte(arguments), &args); err != nil {
		s.T.Fatal(err)
	}
	text, _, _ := s.Tool(name, args)
	WantInOrder(s.T, name+" "+arguments, text, parts...)
}

// Shows calls a tool with JSON arguments. The text of its result or error must match a pattern.
func (s MCPSession) Shows(tool, arguments, pattern string) string {
	s.T.Helper()
	var args map[string]any
	if err := json.Unmarshal([]byte(arguments), &args); err != nil {
		s.T.Fatal(err)
	}
	text, _, _ := s.Tool(tool, args)
	re := regexp.MustCompile("(?s)" + pattern)
	if !re.MatchString(text) {
		s.T.Errorf("%s %.200s: want %s in %.1000s", tool, arguments, pattern, text)
	}
	return re.FindString(text)
}

func (s MCPSession) ToolNames() string {
	var names []string
	for tool, err := range s.Tools(s.T.Context(), nil) {
		if err != nil {
			s.T.Fatal(err)
		}
		names = append(names, tool.Name)
	}
	return strings.Join(names, " ")
}

// SessionUnder connects as an agent whose token has a tool policy.
func (d *Dev) SessionUnder(t *testing.T, agent string, policy *skerryv1.ToolPolicy) MCPSession {
	t.Helper()
	res, err := d.Admin().Tokens.CreateToken(t.Context(), connect.NewRequest(&skerryv1.CreateTokenRequest{Subject: agent, Policy: policy}))
	if err != nil {
		t.Fatal(err)
	}
	return d.MCPAt(t, res.Msg.Secret, "?toolsets=all")
}

package devtest

import (
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"

	"skerry.internal/internal/testkit/modeltest"
)

// ModelConfig serves a script and returns the runner configuration for it.
func ModelConfig(t *testing.T, more string, script modeltest.Script) string {
	server := httptest.NewServer(modeltest.Script(func(r modeltest.Request) modeltest.Reply {
		if r.HTTP.Header.Get("Authorization") != "Bearer the-model-key" {
			return modeltest.Reply{Status: 401}
		}
		return script(r)
	}))
	t.Cleanup(server.Close)
	return fmt.Sprintf("tools: {model: {url: '%s/v1', name: scripted, key_file: '%s', %s}}\n", server.URL, WriteFile(t, t.TempDir()+"/key", "the-model-key\n"), more)
}

func NewModelDev(t *testing.T, config string) *Dev {
	return NewWith(t, []string{"--runner-config", WriteFile(t, t.TempDir()+"/runnerd.yaml", config)})
}

// Obey makes one call for each line "call TOOL ARGUMENTS" of the latest prompt, and
// then answers with the results. "say TEXT" answers and "hang" does not.
func Obey(r modeltest.Request) modeltest.Reply {
	var lines, results []string
	for _, m := range r.Messages {
		switch m.Role {
		case "user":
			lines, results = strings.Split(m.Content+"\n", "\n"), nil
		case "tool":
			results = append(results, m.Content)
		}
	}
	switch verb, rest, _ := strings.Cut(lines[len(results)], " "); verb {
	case "call":
		tool, arguments, _ := strings.Cut(rest, " ")
		return modeltest.Reply{Tool: tool, Arguments: arguments}
	case "say", "hang":
		return modeltest.Reply{Text: rest, Hang: verb == "hang"}
	}
	return modeltest.Reply{Text: fmt.Sprintf("%d messages; %s\n%s", len(r.Messages), r.Messages[0].Content, strings.Join(results, "\n"))}
}

func ShellStep(command string) string {
	return fmt.Sprintf("call run_shell {\"command\": %q, \"wait_ms\": 30000}\n", command)
}

// WantTask calls a tool and checks the task's status and parts of the text.
func (s MCPSession) WantTask(status, tool string, args map[string]any, parts ...string) map[string]any {
	s.T.Helper()
	text, out := s.Good(tool, args)
	for _, part := range append(parts, "") {
		if out["status"] != status || !strings.Contains(text, part) {
			s.T.Fatalf("%s: want %s with %q, got %s", tool, status, part, text)
		}
	}
	return out
}

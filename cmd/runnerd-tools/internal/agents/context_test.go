package agents

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"skerry.internal/cmd/runnerd-tools/internal/model"
	"skerry.internal/internal/api/toolspec"
	"skerry.internal/internal/testkit/modeltest"
)

// sized tools return that many bytes. update_plan returns its arguments.
type sized int

func (sized) offered() []model.Tool { return nil }

func (n sized) call(_ context.Context, use entry) (string, error) {
	if use.Name == "update_plan" {
		return string(use.Input), nil
	}
	return "head" + strings.Repeat("é", int(n)/2) + "tail", nil
}

func TestContextOverflowIsCompactedAndRetried(t *testing.T) {
	const window, turns, plan = 8000, 12, `{"plan":[{"step":"fit the model"}]}`
	for name, size := range map[string]sized{"many results": 1500, "one large result": 40000} {
		t.Run(name, func(t *testing.T) {
			replies := 0
			server := httptest.NewServer(modeltest.Script(func(r modeltest.Request) modeltest.Reply {
				seen := fmt.Sprint(r.Messages)
				if len(seen) > window {
					return modeltest.Reply{Status: 400, Text: "This model's maximum context length is 2000 tokens."}
				}
				switch replies++; replies {
				case 1:
					return modeltest.Reply{Tool: "update_plan", Arguments: plan}
				case turns:
					return modeltest.Reply{Text: seen}
				}
				return modeltest.Reply{Tool: "work"}
			}))
			defer server.Close()
			client := model.New(toolspec.ModelSettings{Service: toolspec.Service{URL: server.URL + "/v1"}, Names: []string{"m"}, RequestTimeout: time.Minute, MaxOutputTokens: 512},
				&http.Client{Transport: &http.Transport{}})
			history := &transcript{}
			history.begin("task", "the prompt")
			answer, err := loop{client, size, definition{MaxTurns: turns}, 1e6, 128 << 10, func() error { return nil }}.run(t.Context(), history)
			for _, want := range []string{"the prompt", plan, "head", "tail"} {
				if err != nil || !strings.Contains(answer, want) || strings.ContainsRune(answer, '\uFFFD') {
					t.Fatalf("the last request lacks %q: %v\n%s", want, err, answer)
				}
			}
			whole, _ := size.call(t.Context(), entry{})
			if n := strings.Count(string(jsonLines(history.Entries)), `"output":"`+whole+`"}`); n != turns-2 {
				t.Errorf("the log has %d whole results", n)
			}
		})
	}
}

func TestReasoningIsKeptButNotPublished(t *testing.T) {
	history := &transcript{}
	history.begin("task", "the prompt")
	record(history, model.Reply{Reasoning: "because", ToolCalls: []model.ToolCall{{Name: "work"}}})
	if sent := history.messages(""); sent[2].Reasoning != "because" || strings.Contains(string(jsonLines(history.Entries)), "because") {
		t.Errorf("sent %+v, published %s", sent, jsonLines(history.Entries))
	}
}

package agents

import (
	"context"
	"encoding/json"
	"strings"
	"testing"

	"skerry.internal/cmd/runnerd-tools/internal/model"
)

// stage is a model that calls a tool a number of times, and that tool.
type stage struct {
	wanted, calls int
	last          model.Request
}

func (s *stage) offered() []model.Tool { return nil }

func (s *stage) call(context.Context, entry) (string, error) {
	s.calls++
	return strings.Repeat("x", 100), nil
}

func (s *stage) Complete(_ context.Context, req model.Request) (model.Reply, error) {
	s.last = req
	reply := model.Reply{Content: "done", Usage: model.Usage{Total: 10}, Truncated: req.MaxTokens < 10}
	if s.calls < s.wanted {
		reply.ToolCalls = []model.ToolCall{{Name: "work"}}
	}
	return reply, nil
}

func (s *stage) run(t *testing.T, history *transcript, turns int, tokens int64) (string, error) {
	history.begin("task", "the prompt")
	return loop{s, s, definition{MaxTurns: turns}, tokens, 1000, func() error { return nil }}.run(t.Context(), history)
}

func TestBudgets(t *testing.T) {
	for want, c := range map[string][2]int{"": {3, 30}, "2 turns": {2, 30}, "20 tokens": {3, 20}, "cut off": {3, 21}} {
		answer, err := (&stage{wanted: 2}).run(t, &transcript{}, c[0], int64(c[1]))
		if want == "" && (err != nil || answer != "done") || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("%v: %q, %v", c, answer, err)
		}
	}
}

func TestCompactionKeepsThePromptAndWholeTurns(t *testing.T) {
	s, history := &stage{wanted: 299}, &transcript{}
	if _, err := s.run(t, history, maxTurns, 1e6); err != nil {
		t.Fatal(err)
	}
	sent := s.last.Messages
	if len(sent) < 4 || len(sent) > 22 || sent[1].Content != "the prompt" {
		t.Fatalf("sent %v", sent)
	}
	for i := 2; i < len(sent); i += 2 {
		if len(sent[i].ToolCalls) != 1 || sent[i].ToolCalls[0].ID != sent[i+1].ToolCallID {
			t.Errorf("unpaired: %v", sent[i:i+2])
		}
	}
	if log := string(jsonLines(history.Entries)); strings.Count(log, typeToolResult) != 299 || !strings.Contains(log, typeCompaction) {
		t.Error("the log is incomplete")
	}
}

func TestI3ResumedTaskRepeatsNoCall(t *testing.T) {
	var before, after transcript
	before.begin("task", "the prompt")
	record(&before, model.Reply{ToolCalls: []model.ToolCall{{Name: "work"}}})
	saved, _ := json.Marshal(before)
	json.Unmarshal(saved, &after)
	s := &stage{}
	if _, err := s.run(t, &after, 2, 100); err != nil || s.calls != 0 || after.Turns != 2 || len(s.last.Messages) != 4 || s.last.Messages[3].Content != unknownOutcome {
		t.Errorf("%+v, %v", s, err)
	}
}

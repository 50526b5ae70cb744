package agents

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"skerry.internal/cmd/runnerd-tools/internal/model"
)

const unknownOutcome = "error: the call was interrupted and may or may not have taken effect. Check before you repeat it."

// toolbox has a subagent's tools.
type toolbox interface {
	offered() []model.Tool
	// call returns text for the model, also when the tool fails. An error ends the task.
	call(ctx context.Context, use entry) (string, error)
}

// loop alternates between a model and its tools until the model gives an answer.
type loop struct {
	model        model.Completer
	tools        toolbox
	def          definition
	maxTokens    int64
	contextBytes int
	save         func() error // makes the transcript durable
}

func (l loop) run(ctx context.Context, t *transcript) (answer string, err error) {
	for t.last().Role != "assistant" {
		switch {
		case t.Turns >= l.def.MaxTurns:
			return "", fmt.Errorf("the budget of %d turns is used up", l.def.MaxTurns)
		case t.Usage.Total >= l.maxTokens:
			return "", fmt.Errorf("the budget of %d tokens is used up", l.maxTokens)
		}
		if err := l.turn(ctx, t); err != nil {
			return t.answer(), err
		}
	}
	return t.answer(), nil
}

func (l loop) turn(ctx context.Context, t *transcript) error {
	t.compact(l.contextBytes)
	shorten := func() []model.Message {
		if !t.shorten() {
			return nil
		}
		return t.messages(l.def.systemPrompt())
	}
	reply, err := l.model.Complete(ctx, model.Request{Model: l.def.Model, Messages: t.messages(l.def.systemPrompt()),
		Tools: l.tools.offered(), MaxTokens: l.maxTokens - t.Usage.Total, Shorten: shorten})
	if err != nil {
		return err
	}
	record(t, reply)
	if reply.Filtered && len(reply.ToolCalls) == 0 {
		return errors.New("the answer was cut off by the model's content filter")
	}
	if reply.Truncated && len(reply.ToolCalls) == 0 {
		return errors.New("the answer was cut off by the token limit")
	}
	for _, use := range t.pending() {
		if err := l.save(); err != nil {
			return err
		}
		output, err := l.tools.call(ctx, use)
		if err != nil {
			return err
		}
		t.addResult(use, output)
	}
	return l.save()
}

// record adds a reply, and the errors of its malformed calls. Servers refuse a history
// with invalid arguments or repeated call ids, so neither is kept.
func record(t *transcript, reply model.Reply) {
	t.Turns++
	t.Usage.Add(reply.Usage)
	t.add(entry{Type: typeMessage, Role: "assistant", Content: reply.Content, Reasoning: reply.Reasoning})
	var malformed []entry
	for _, call := range reply.ToolCalls {
		use := entry{Type: typeToolUse, ToolCallID: fmt.Sprintf("call%05d", len(t.Entries)), Name: cmp.Or(call.Name, "unnamed"),
			Input: json.RawMessage(cmp.Or(strings.TrimSpace(call.Arguments), "{}"))}
		if use.Input[0] != '{' || !json.Valid(use.Input) {
			use.Input = json.RawMessage("{}")
			malformed = append(malformed, entry{Type: typeToolResult, ToolCallID: use.ToolCallID, Name: use.Name,
				Output: fmt.Sprintf("error: the arguments are not a JSON object: %.200s", call.Arguments)})
		}
		t.add(use)
	}
	for _, result := range malformed {
		t.add(result)
	}
}

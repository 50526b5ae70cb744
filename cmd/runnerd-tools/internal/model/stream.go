package model

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/openai/openai-go/v3"
)

const maxStreamBytes = 64 << 20

// stream makes one attempt. Streaming keeps a slow reply from looking like an idle connection.
func (c *Client) stream(ctx context.Context, req Request, d dialect) (Reply, error) {
	ctx, cancel := context.WithTimeout(ctx, c.settings.RequestTimeout)
	defer cancel()
	stream := c.chat.NewStreaming(ctx, c.params(req, d))
	defer func() { _ = stream.Close() }()
	var whole accumulator
	for size := 0; stream.Next(); {
		chunk := stream.Current()
		if size += len(chunk.RawJSON()); size > maxStreamBytes || !whole.add(chunk) {
			return Reply{}, errors.New("the reply is malformed or too large")
		}
	}
	if err := stream.Err(); err != nil {
		return Reply{}, err
	}
	return whole.reply(req)
}

// accumulator joins the chunks of a reply.
type accumulator struct {
	chat      openai.ChatCompletionAccumulator
	usage     openai.CompletionUsage
	finish    string
	reasoning strings.Builder
	separated bool // the server takes the reasoning out of the content
}

func (a *accumulator) add(chunk openai.ChatCompletionChunk) bool {
	chunk.ID = "reply"               // some servers give each chunk its own id
	if chunk.Usage.TotalTokens > 0 { // a running total, which the SDK would add up
		a.usage = chunk.Usage
	}
	for _, choice := range chunk.Choices {
		a.finish = cmp.Or(choice.FinishReason, a.finish)
		var delta struct {
			Content   string `json:"reasoning_content"`
			Reasoning string `json:"reasoning"` // newer vLLM, Ollama and OpenRouter, which do not need it back
		}
		_ = json.Unmarshal([]byte(choice.Delta.RawJSON()), &delta) // both are optional
		a.reasoning.WriteString(delta.Content)
		a.separated = a.separated || delta.Content+delta.Reasoning != ""
	}
	return a.chat.AddChunk(chunk)
}

func (a *accumulator) reply(req Request) (Reply, error) {
	reply := Reply{Reasoning: a.reasoning.String()}
	switch a.finish {
	case "":
		return Reply{}, errors.New("the stream ended before the reply was complete")
	case "abort", "aborted", "error", "network_error", "insufficient_system_resource", "repetition":
		return Reply{}, fmt.Errorf("the server ended the reply early (%s)", a.finish)
	case "content_filter", "sensitive":
		reply.Truncated, reply.Filtered = true, true
	case "length", "model_length", "model_context_window_exceeded":
		reply.Truncated = true
		reply.windowFull = a.finish != "length" || a.usage.TotalTokens > 0 && a.usage.CompletionTokens < req.MaxTokens
	}
	m := a.chat.Choices[0].Message
	if reply.Content = cmp.Or(m.Content, m.Refusal); !a.separated {
		reply.Content = withoutReasoning(reply.Content)
	}
	for _, call := range m.ToolCalls {
		reply.ToolCalls = append(reply.ToolCalls, ToolCall{call.ID, req.toolName(call.Function.Name), call.Function.Arguments})
	}
	in, out := a.usage.PromptTokens, a.usage.CompletionTokens
	if a.usage.TotalTokens == 0 {
		in, out = estimate(req), estimate(reply)
	}
	reply.Usage = Usage{in, out, in + out}
	return reply, nil
}

// withoutReasoning removes the reasoning that a server without a reasoning parser leaves
// in the content. If the chat template has the opening tag, the model writes only the
// closing one. That tag is kept where the text merely mentions it.
func withoutReasoning(content string) string {
	const opening, closing = "<think>", "</think>"
	before, after, found := strings.Cut(content, closing)
	if strings.HasPrefix(strings.TrimSpace(content), opening) {
		return strings.TrimSpace(after)
	}
	quoted := before != "" && strings.ContainsAny(before[len(before)-1:], "`'\" ") && (after == "" || strings.ContainsAny(after[:1], "`'\" .,"))
	if !found || quoted || strings.Contains(before, opening) || strings.Count("\n"+before, "\n```")%2 == 1 {
		return content
	}
	return strings.TrimSpace(after)
}

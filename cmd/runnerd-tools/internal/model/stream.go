package model

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
)

// maxToolCalls limits what a chunk's index can allocate.
const maxToolCalls = 1 << 14

// stream makes one attempt. Streaming keeps a slow reply from looking like an idle connection.
func (c *Client) stream(ctx context.Context, req Request, d dialect) (Reply, error) {
	ctx, cancel := context.WithTimeout(ctx, c.settings.RequestTimeout)
	defer cancel()
	res, err := c.post(ctx, c.params(req, d))
	if err != nil {
		return Reply{}, cmp.Or(ctx.Err(), err)
	}
	defer res.Body.Close()
	body := bufio.NewReader(res.Body)
	first, _ := body.Peek(1) // the next read reports an error
	// MindIE reports some errors of a streaming request as JSON with status 200.
	if res.StatusCode != http.StatusOK || string(first) == "{" {
		return Reply{}, readRefusal(res, body)
	}
	var whole accumulator
	if err := readChunks(body, whole.add); err != nil {
		return Reply{}, err
	}
	return whole.reply(req)
}

// accumulator joins the chunks of a reply.
type accumulator struct {
	content, refusal, reasoning strings.Builder
	calls                       []partialCall
	usage                       tokenCounts
	finish                      string
	separated                   bool // the server takes the reasoning out of the content
}

type partialCall struct {
	id              looseString
	name, arguments []byte
}

func (a *accumulator) add(c chunk) error {
	if c.Usage.Total > 0 { // a running total
		a.usage = c.Usage
	}
	for _, choice := range c.Choices {
		delta := choice.Delta
		a.finish = cmp.Or(string(choice.FinishReason), a.finish)
		a.reasoning.WriteString(delta.ReasoningContent)
		a.separated = a.separated || delta.ReasoningContent+delta.Reasoning != ""
		if choice.Index != 0 {
			continue
		}
		a.content.WriteString(string(delta.Content))
		a.refusal.WriteString(string(delta.Refusal))
		for _, call := range delta.ToolCalls {
			if err := a.addCall(call); err != nil {
				return err
			}
		}
	}
	return nil
}

func (a *accumulator) addCall(delta callDelta) error {
	if delta.Index < -1 || delta.Index >= maxToolCalls {
		return errMalformed
	}
	index := max(int(delta.Index), 0) // some servers give a single call the index -1
	for len(a.calls) <= index {
		a.calls = append(a.calls, partialCall{})
	}
	call := &a.calls[index]
	call.id = cmp.Or(delta.ID, call.id)
	call.name = append(call.name, delta.Function.Name...)
	call.arguments = append(call.arguments, delta.Function.Arguments...)
	return nil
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
		reply.windowFull = a.finish != "length" || a.usage.Total > 0 && int64(a.usage.Completion) < req.MaxTokens
	}
	reply.Content = cmp.Or(a.content.String(), a.refusal.String())
	if !a.separated {
		reply.Content = withoutReasoning(reply.Content)
	}
	for _, call := range a.calls {
		reply.ToolCalls = append(reply.ToolCalls, ToolCall{string(call.id), req.toolName(string(call.name)), string(call.arguments)})
	}
	in, out := int64(a.usage.Prompt), int64(a.usage.Completion)
	if a.usage.Total == 0 {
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

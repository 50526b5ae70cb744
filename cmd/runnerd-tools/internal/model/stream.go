package model

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"github.com/openai/openai-go/v3"
	"github.com/openai/openai-go/v3/option"
)

const maxStreamBytes = 64 << 20

// stream makes one attempt. Streaming keeps a slow reply from looking like an idle connection.
func (c *Client) stream(ctx context.Context, req Request) (Reply, error) {
	ctx, cancel := context.WithTimeout(ctx, c.settings.RequestTimeout)
	defer cancel()
	var options []option.RequestOption
	if name := c.settings.ThinkingKwarg; name != "" {
		options = append(options, option.WithJSONSet("chat_template_kwargs", map[string]bool{name: req.Thinking}))
	}
	stream := c.chat.NewStreaming(ctx, c.params(req), options...)
	defer func() { _ = stream.Close() }()
	var whole openai.ChatCompletionAccumulator
	var usage openai.CompletionUsage
	var finish string
	for size := 0; stream.Next(); {
		chunk := stream.Current()
		chunk.ID = "reply" // some servers give each chunk its own id
		if size += len(chunk.RawJSON()); size > maxStreamBytes || !whole.AddChunk(chunk) {
			return Reply{}, errors.New("the reply is malformed or too large")
		}
		if chunk.Usage.TotalTokens > 0 { // a running total, which the accumulator would add up
			usage = chunk.Usage
		}
		for _, choice := range chunk.Choices {
			finish = cmp.Or(choice.FinishReason, finish)
		}
	}
	if err := stream.Err(); err != nil {
		return Reply{}, err
	}
	if finish == "" {
		return Reply{}, errors.New("the stream ended before the reply was complete")
	}
	reply := replyOf(whole.Choices[0].Message)
	if usage.TotalTokens == 0 {
		usage.PromptTokens, usage.CompletionTokens = estimate(req), estimate(reply)
	}
	reply.Truncated = finish == "length"
	reply.Usage = Usage{usage.PromptTokens, usage.CompletionTokens, usage.PromptTokens + usage.CompletionTokens}
	return reply, nil
}

func replyOf(m openai.ChatCompletionMessage) Reply {
	reply := Reply{Content: cmp.Or(m.Content, m.Refusal)}
	if strings.HasPrefix(strings.TrimSpace(m.Content), "<think>") { // a server without a reasoning parser
		_, answer, _ := strings.Cut(m.Content, "</think>")
		reply.Content = strings.TrimSpace(answer)
	}
	for _, call := range m.ToolCalls {
		reply.ToolCalls = append(reply.ToolCalls, ToolCall{call.ID, call.Function.Name, call.Function.Arguments})
	}
	return reply
}

func (c *Client) params(req Request) openai.ChatCompletionNewParams {
	limit := c.settings.MaxOutputTokens
	params := openai.ChatCompletionNewParams{
		Model:         cmp.Or(req.Model, c.settings.Names[0]),
		MaxTokens:     openai.Int(min(cmp.Or(req.MaxTokens, limit), limit)),
		StreamOptions: openai.ChatCompletionStreamOptionsParam{IncludeUsage: openai.Bool(true)},
	}
	for _, m := range req.Messages {
		params.Messages = append(params.Messages, m.param())
	}
	for _, t := range req.Tools {
		params.Tools = append(params.Tools, openai.ChatCompletionFunctionTool(openai.FunctionDefinitionParam{
			Name: t.Name, Description: openai.String(t.Description), Parameters: t.Schema}))
	}
	return params
}

func (m Message) param() openai.ChatCompletionMessageParamUnion {
	switch m.Role {
	case "system":
		return openai.SystemMessage(m.Content)
	case "user":
		return openai.UserMessage(m.Content)
	case "tool":
		return openai.ToolMessage(m.Content, m.ToolCallID)
	}
	out := openai.AssistantMessage(m.Content)
	for _, call := range m.ToolCalls {
		out.OfAssistant.ToolCalls = append(out.OfAssistant.ToolCalls, openai.ChatCompletionMessageToolCallUnionParam{
			OfFunction: &openai.ChatCompletionMessageFunctionToolCallParam{ID: call.ID,
				Function: openai.ChatCompletionMessageFunctionToolCallFunctionParam{Name: call.Name, Arguments: call.Arguments}}})
	}
	return out
}

// Unfence returns the longest Markdown code block of a reply and the text around
// it. A reply without a complete block is returned as the block.
func Unfence(reply string) (block, around string) {
	lines := strings.SplitAfter(reply, "\n")
	block, open, width, longest := reply, -1, 0, -1
	for i, line := range lines {
		rest := strings.TrimLeft(line, "`")
		switch ticks := len(line) - len(rest); {
		case ticks < 3:
		case open < 0:
			open, width = i, ticks
		case ticks >= width && strings.TrimSpace(rest) == "":
			if body := strings.Join(lines[open+1:i], ""); len(body) > longest {
				block, around, longest = body, strings.Join(lines[:open], "")+strings.Join(lines[i+1:], ""), len(body)
			}
			open = -1
		}
	}
	return block, strings.TrimSpace(around)
}

// Fence puts text into a Markdown code block that the text cannot close.
func Fence(text string) string {
	longest, run := 2, 0
	for _, c := range text {
		if run++; c != '`' {
			run = 0
		}
		longest = max(longest, run)
	}
	fence := strings.Repeat("`", longest+1) + "\n"
	return fence + strings.TrimSuffix(text, "\n") + "\n" + fence
}

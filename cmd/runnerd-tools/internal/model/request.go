package model

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/openai/openai-go/v3"
)

const (
	reasoningField = "reasoning_content"
	maxToolName    = 64
)

var notInToolName = regexp.MustCompile(`[^A-Za-z0-9_-]`)

// dialect is what a model's refusals have shown about the requests that it accepts.
type dialect struct {
	completionTokens bool // the output limit is max_completion_tokens, which older servers ignore
	reasoning        reasoningRule
}

// reasoningRule says whether assistant messages have reasoningField.
type reasoningRule int

const (
	reasoningIfAny reasoningRule = iota
	reasoningRequired
	reasoningRefused
)

// sendsReasoning applies to all messages, because DeepSeek also wants the field where it is empty.
func (d dialect) sendsReasoning(req Request) bool {
	return d.reasoning == reasoningRequired ||
		d.reasoning == reasoningIfAny && slices.ContainsFunc(req.Messages, func(m Message) bool { return m.Reasoning != "" })
}

func (c *Client) params(req Request, d dialect) openai.ChatCompletionNewParams {
	params := openai.ChatCompletionNewParams{Model: req.Model, StreamOptions: openai.ChatCompletionStreamOptionsParam{IncludeUsage: openai.Bool(true)}}
	if d.completionTokens {
		params.MaxCompletionTokens = openai.Int(req.MaxTokens)
	} else {
		params.MaxTokens = openai.Int(req.MaxTokens)
	}
	withReasoning := d.sendsReasoning(req)
	for _, m := range req.Messages {
		params.Messages = append(params.Messages, m.param(withReasoning))
	}
	for _, t := range req.Tools {
		params.Tools = append(params.Tools, openai.ChatCompletionFunctionTool(openai.FunctionDefinitionParam{
			Name: wireName(t.Name), Description: openai.String(t.Description), Parameters: t.Schema}))
	}
	params.SetExtraFields(c.extraFields(req))
	return params
}

// extraFields returns the operator's fields, with the switch for reasoning.
func (c *Client) extraFields(req Request) map[string]any {
	fields := map[string]any{}
	maps.Copy(fields, c.settings.RequestFields)
	if name := c.settings.ThinkingKwarg; name != "" {
		given, _ := fields["chat_template_kwargs"].(map[string]any)
		kwargs := map[string]any{}
		maps.Copy(kwargs, given)
		kwargs[name], fields["chat_template_kwargs"] = req.Thinking, kwargs
	}
	return fields
}

func (m Message) param(withReasoning bool) openai.ChatCompletionMessageParamUnion {
	if strings.TrimSpace(m.Content) == "" && m.Role != "tool" && len(m.ToolCalls) == 0 {
		m.Content = "(empty)" // MindIE refuses an empty message
	}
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
				Function: openai.ChatCompletionMessageFunctionToolCallFunctionParam{Name: wireName(call.Name), Arguments: call.Arguments}}})
	}
	if withReasoning {
		out.OfAssistant.SetExtraFields(map[string]any{reasoningField: m.Reasoning})
	}
	return out
}

// wireName returns a tool name that every server accepts. They also check the names
// in the history, which the model may have invented.
func wireName(name string) string {
	if name != "" && len(name) <= maxToolName && !notInToolName.MatchString(name) {
		return name
	}
	return fmt.Sprintf("%.55s_%08x", notInToolName.ReplaceAllString(name, "_"), crc32.ChecksumIEEE([]byte(name)))
}

// toolName reverses wireName for the tools of a request.
func (r Request) toolName(wire string) string {
	for _, t := range r.Tools {
		if wireName(t.Name) == wire {
			return t.Name
		}
	}
	return wire
}

// withDefaults sets the model and the output limit.
func (c *Client) withDefaults(req Request) Request {
	limit := c.settings.MaxOutputTokens
	req.Model, req.MaxTokens = cmp.Or(req.Model, c.settings.Names[0]), min(cmp.Or(req.MaxTokens, limit), limit)
	return req
}

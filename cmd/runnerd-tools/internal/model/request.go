package model

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"maps"
	"regexp"
	"slices"
	"strings"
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

// object is a JSON object of a request.
type object = map[string]any

func (c *Client) params(req Request, d dialect) object {
	params := object{"model": req.Model, "stream": true, "stream_options": object{"include_usage": true}}
	if d.completionTokens {
		params["max_completion_tokens"] = req.MaxTokens
	} else {
		params["max_tokens"] = req.MaxTokens
	}
	withReasoning := d.sendsReasoning(req)
	var messages, tools []object
	for _, m := range req.Messages {
		messages = append(messages, m.param(withReasoning))
	}
	params["messages"] = messages
	for _, t := range req.Tools {
		tools = append(tools, t.param())
	}
	if tools != nil {
		params["tools"] = tools
	}
	maps.Copy(params, c.extraFields(req))
	return params
}

// param uses a struct because chat templates copy the fields into the prompt in their order.
func (t Tool) param() object {
	return object{"type": "function", "function": struct {
		Name        string `json:"name"`
		Description string `json:"description"`
		Parameters  object `json:"parameters,omitzero"`
	}{wireName(t.Name), t.Description, t.Schema}}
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

func (m Message) param(withReasoning bool) object {
	if strings.TrimSpace(m.Content) == "" && m.Role != "tool" && len(m.ToolCalls) == 0 {
		m.Content = "(empty)" // MindIE refuses an empty message
	}
	switch m.Role {
	case "system", "user":
		return object{"role": m.Role, "content": m.Content}
	case "tool":
		return object{"role": m.Role, "content": m.Content, "tool_call_id": m.ToolCallID}
	}
	out := object{"role": "assistant", "content": m.Content}
	var calls []object
	for _, call := range m.ToolCalls {
		calls = append(calls, object{"id": call.ID, "type": "function", "function": object{"name": wireName(call.Name), "arguments": call.Arguments}})
	}
	if calls != nil {
		out["tool_calls"] = calls
	}
	if withReasoning {
		out[reasoningField] = m.Reasoning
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

package runnerd

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"time"

	"skerry.internal/config"
	"skerry.internal/internal/api/toolspec"
	"skerry.internal/runnerd/internal/tools/toolhost"
)

// ModelTools configures the model behind subagents and evolve runs; see docs/guides/subagents.md#configure-the-model-admins.
type ModelTools struct {
	// Base URL of an OpenAI-compatible API, such as http://10.0.0.5:8000/v1. Empty disables these tools.
	URL string `yaml:"url"`
	// Name of the default model.
	Name string `yaml:"name"`
	// Other models of the endpoint that agents may choose.
	OtherNames []string `yaml:"other_names,omitempty"`
	// File with the API key, if the endpoint needs one.
	KeyFile string `yaml:"key_file"`
	// Time limit of one request. 0 means 10m.
	RequestTimeout config.Duration `yaml:"request_timeout"`
	// Maximum tokens in one reply. 0 means 8192.
	MaxOutputTokens uint32 `yaml:"max_output_tokens"`
	// Key in chat_template_kwargs that switches reasoning, such as enable_thinking. Empty leaves the server's default.
	ThinkingKwarg string `yaml:"thinking_kwarg"`
	// Fields to add to every request, such as {temperature: 0.6, thinking: {type: disabled}}.
	RequestFields map[string]any `yaml:"request_fields,omitempty"`
	// Bytes of conversation above which a subagent's oldest turns are dropped. 0 means 131072.
	ContextBytes uint32 `yaml:"context_bytes"`
	// Input and output tokens that one task may use. 0 means 2000000.
	TaskTokens uint32 `yaml:"task_tokens"`
	// Tasks of one agent that run concurrently; others wait. 0 means 8.
	ConcurrentTasks uint8 `yaml:"concurrent_tasks"`
	// Start evolve runs without an admin's approval.
	EvolveWithoutApproval bool `yaml:"evolve_without_approval"`
}

func (t Tools) validateModel() error {
	if t.Model.URL == "" && t.Model.Name == "" && t.Model.KeyFile == "" {
		return nil
	}
	_, err := t.modelGrant()
	return err
}

// modelGrant lets a worker reach only the model and the API.
func (t Tools) modelGrant() (toolhost.Grant, error) {
	g, m := t.newGrant("model"), t.Model
	timeout := cmp.Or(time.Duration(m.RequestTimeout), 10*time.Minute)
	g.API, g.Egress.IdleTimeout = true, timeout+time.Minute
	g.Settings = toolspec.ModelSettings{Service: g.service("tools.model", m.URL, m.KeyFile), Names: append([]string{m.Name}, m.OtherNames...), RequestTimeout: timeout,
		MaxOutputTokens: int64(cmp.Or(m.MaxOutputTokens, 8192)), ThinkingKwarg: m.ThinkingKwarg, RequestFields: m.RequestFields, ContextBytes: int(cmp.Or(m.ContextBytes, 128<<10)),
		TaskTokens: int64(cmp.Or(m.TaskTokens, 2_000_000)), ConcurrentTasks: int(cmp.Or(m.ConcurrentTasks, 8)), EvolveWithoutApproval: m.EvolveWithoutApproval}
	switch {
	case strings.Contains(m.URL, "/chat/completions") || strings.ContainsAny(m.URL, "?#"):
		g.refuse("tools.model.url", "is not a base URL", "use a form such as http://10.0.0.5:8000/v1")
	case m.Name == "":
		g.refuse("tools.model.name", "is missing", "give the name under which the endpoint serves the model")
	case timeout < 0:
		g.refuse("tools.model.request_timeout", "is negative", "use a duration such as 10m")
	}
	m.checkRequestFields(g)
	return g.Grant, g.err
}

func (m ModelTools) checkRequestFields(g *grantBuilder) {
	for _, name := range slices.Sorted(maps.Keys(m.RequestFields)) {
		field := "tools.model.request_fields." + name
		switch _, err := json.Marshal(m.RequestFields[name]); {
		case name == "max_tokens" || name == "max_completion_tokens":
			g.refuse(field, "is set by Skerry", "use tools.model.max_output_tokens")
		case slices.Contains([]string{"model", "messages", "tools", "stream", "n"}, name):
			g.refuse(field, "is set by Skerry", "remove it")
		case err != nil:
			g.refuse(field, "is not a JSON value", "use finite numbers, and quote keys such as true or null")
		}
	}
}

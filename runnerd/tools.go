package runnerd

import (
	"errors"
	"strings"

	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
	"skerry.internal/runnerd/internal/tools/toolhost"
)

// Tools configures the services behind the optional toolsets; see docs/guides/toolsets.md.
type Tools struct {
	// Maximum number of tool workers. An agent has one for each service that it used in the last five minutes. 0 means 256.
	MaxWorkers uint16 `yaml:"max_workers"`

	Model ModelTools `yaml:"model"`
	// World-readable PEM file with CAs that the model, the web tools, the webhook, HTTP sources and downloads trust besides the host's.
	CAFile      string    `yaml:"ca_file"`
	HTTPRequest WebAccess `yaml:"http_request"`
	WebFetch    WebAccess `yaml:"web_fetch"`
	// Search providers, in the order in which web_search tries them.
	WebSearch []SearchProvider `yaml:"web_search,omitempty"`
	Webhook   Webhook          `yaml:"webhook"`
	// MCP servers by name.
	Sources map[string]Source `yaml:"sources,omitempty"`
}

func (c Config) validateTools() error {
	return errors.Join(c.Tools.validateModel(), c.Tools.validateWeb(), c.Tools.validateSources())
}

// toolServices returns the configured keys, which tools name as their needs.
func (c Config) toolServices() []string {
	keys := []string{"program"}
	keys = append(keys, c.Tools.webServices()...)
	if c.Tools.Model.URL != "" {
		keys = append(keys, "model")
	}
	return keys
}

// grant returns what a worker's sandbox gets.
func (c Config) grant(worker string) (toolhost.Grant, error) {
	switch kind, _, _ := strings.Cut(worker, "-"); kind {
	case "http", "fetch", "search", "webhook":
		return c.Tools.webGrant(kind)
	case "sources", "source", "download":
		return c.Tools.sourceGrant(worker)
	case "agents", "evolve":
		return c.Tools.modelGrant()
	case "memory":
		return toolhost.Grant{API: true}, nil
	default:
		return toolhost.Grant{}, problem.New(connect.CodeFailedPrecondition, problem.ToolUnavailable, "ask the operator to upgrade the runner", "the runner has no tool worker %.64q", worker)
	}
}

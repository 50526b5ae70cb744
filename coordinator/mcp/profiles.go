package mcp

import (
	"slices"
	"strings"

	"skerry.internal/coordinator/internal/toolpolicy"
)

// profile is the tool set of another system.
type profile struct {
	// shared has patterns for the tools that need no adapter.
	shared   string
	adapters []tool
}

func (p profile) lists(name string) bool {
	return named(p.adapters, name) != nil || slices.ContainsFunc(strings.Fields(p.shared), func(pattern string) bool { return toolpolicy.Match(pattern, name) })
}

var profiles = map[string]profile{}

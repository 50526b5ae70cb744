package mcp

import "context"

// sourceTools lists the tools of the runner's MCP servers.
func sourceTools(context.Context, Clients) ([]tool, error) { return nil, nil }

// sourceTool returns the tool for a name of the form mcp__SOURCE__TOOL.
func sourceTool(string) (tool, bool) { return tool{}, false }

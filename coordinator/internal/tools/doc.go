// Package tools is a group with no code of its own.
// Its packages serve the MCP tools. They are optional: the API works without them.
package tools

package mcp

var mediaTools []tool

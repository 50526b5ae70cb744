// Command skerry is the command-line client for agents and admins. It also serves
// MCP over stdio and, on Linux, starts a development cluster.
package main

import "skerry.internal/cmd/skerry/internal/cli"

// version is set by -ldflags "-X main.version=...".
var version = "0.0.0-dev"

func main() { cli.Program{Version: version, Host: host}.Main() }

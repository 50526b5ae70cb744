// Command skerry is the command-line client for agents and admins. It also serves
// MCP over stdio and, on Linux, runs a development cluster in one process.
package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"

	"skerry.internal/cmd/skerry/internal/cli"
)

// version is set by -ldflags "-X main.version=...".
var version = "0.0.0-dev"

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	os.Exit(cli.Program{Version: version, Host: host}.Run(ctx, os.Args[1:], os.Stdin, os.Stdout, os.Stderr))
}

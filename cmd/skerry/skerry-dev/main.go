//go:build linux

package main

import (
	"skerry.internal/cmd/skerry/internal/cli"
	"skerry.internal/cmd/skerry/internal/local"
)

// version is set by -ldflags "-X main.version=...".
var version = "0.0.0-dev"

func main() { cli.Program{Version: version, Host: local.Host{}}.Main() }

//go:build !linux

package main

import "skerry.internal/cmd/skerry/internal/cli"

// host is nil: the daemons need Linux.
var host cli.Host

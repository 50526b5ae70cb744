// Command runnerd-tools implements the tools that parse untrusted content, reach the
// network or call a model. runnerd runs it in sandboxes. It also serves the files of images that are loaded on demand,
// and converts SIF and squashfs files.
package main

import (
	"fmt"
	"os"
	"strings"

	"skerry.internal/cmd/runnerd-tools/internal/agents"
	"skerry.internal/cmd/runnerd-tools/internal/evolve"
	"skerry.internal/cmd/runnerd-tools/internal/imagefiles"
	"skerry.internal/cmd/runnerd-tools/internal/memory"
	"skerry.internal/cmd/runnerd-tools/internal/paper"
	"skerry.internal/cmd/runnerd-tools/internal/sifimage"
	"skerry.internal/cmd/runnerd-tools/internal/sources"
	"skerry.internal/cmd/runnerd-tools/internal/toolkit"
	"skerry.internal/cmd/runnerd-tools/internal/web"
	"skerry.internal/internal/format/sif"
	"skerry.internal/internal/linux/ondemand"
)

// workers are started as "serve KIND" or "serve KIND-NAME".
var workers = map[string]func(*toolkit.Worker) error{
	"agents":   agents.New,
	"evolve":   evolve.New,
	"http":     web.NewRequester,
	"fetch":    web.NewFetcher,
	"search":   web.NewSearcher,
	"webhook":  web.NewWebhook,
	"sources":  sources.NewDirectory,
	"source":   sources.New,
	"download": sources.NewDownloader,
	"memory":   memory.New,
}

// commands run as executions in a workspace.
var commands = map[string]func(args []string) error{
	"serve": serve,
	"paper": paper.Main,
	// A supervisor starts this one, beside its sandbox.
	ondemand.Command: imagefiles.Main,
	// The image store starts this one.
	sif.Command: sifimage.Main,
}

func serve(args []string) error {
	name := strings.Join(args, " ")
	kind, _, _ := strings.Cut(name, "-")
	if workers[kind] == nil {
		return fmt.Errorf("unknown worker %q", name)
	}
	return toolkit.Serve(workers[kind])
}

func main() {
	if len(os.Args) < 2 || commands[os.Args[1]] == nil {
		fmt.Fprintln(os.Stderr, "runnerd-tools is started by runnerd; see docs/guides/toolsets.md")
		os.Exit(2)
	}
	if err := commands[os.Args[1]](os.Args[2:]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

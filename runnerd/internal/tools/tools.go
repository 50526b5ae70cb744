// Package tools opens the workers of the optional toolsets. Commands and instances run without them.
// The packages below it also prepare images and audio for a model, and the directories of skills.
package tools

import (
	"cmp"
	"context"
	"net/http"

	"connectrpc.com/connect"

	"skerry.internal/internal/base/netfallback"
	"skerry.internal/proto/problem"
	"skerry.internal/runnerd/internal/exec"
	"skerry.internal/runnerd/internal/exec/launch"
	"skerry.internal/runnerd/internal/tools/toolhost"
)

// Config has the operator's settings for workers.
type Config struct {
	// MaxWorkers is 256 if it is 0.
	MaxWorkers int
	// Grant returns what a worker's sandbox gets.
	Grant func(worker string) (toolhost.Grant, error)
}

// Group has the workers of the optional toolsets.
type Group struct {
	// Workers is nil on a storage runner, and if runnerd-tools is not installed.
	Workers *toolhost.Host
}

// Open recovers the workers. They call the coordinator through api.
func (g *Group) Open(ctx context.Context, b exec.Base, launcher *launch.Launcher, api http.RoundTripper, c Config) (err error) {
	if b.Host.ToolProgram() == "" || b.StorageOnly {
		return nil
	}
	if b.Host.NetworkFallback() != "" {
		c.Grant = refuseWorker
	}
	g.Workers, err = toolhost.Open(ctx, toolhost.Config{Dir: b.Path("workers"), Max: cmp.Or(c.MaxWorkers, 256), Grant: c.Grant, Launcher: launcher, API: api, Log: b.Log})
	return err
}

// refuseWorker is Config.Grant on a host with a fallback. A worker has an allowlist and serves on its own loopback.
func refuseWorker(string) (toolhost.Grant, error) {
	return toolhost.Grant{}, problem.New(connect.CodeFailedPrecondition, problem.ToolUnavailable, netfallback.Remedy, "the tool needs a network namespace, and %s", netfallback.Cause)
}

// Live reports whether a sandbox is a worker's.
func (g *Group) Live(id string) bool { return g.Workers != nil && g.Workers.Live(id) }

// Close closes the workers' host.
func (g *Group) Close() {
	if g.Workers != nil {
		g.Workers.Close()
	}
}

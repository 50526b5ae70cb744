// Package environment opens the service for conda, pip and R environments. The packages below
// it find package managers on the host, and Python projects in a workspace.
package environment

import (
	"context"

	"skerry.internal/envmgr"
	"skerry.internal/proto/ids"
	"skerry.internal/runnerd/environments"
	"skerry.internal/runnerd/execution"
	"skerry.internal/runnerd/internal/exec"
	"skerry.internal/runnerd/workspace"
)

// Limits apply to the files of environments.
type Limits struct {
	// Revision limits each revision.
	Revision workspace.Quota
	// The caches' sizes are in bytes.
	BuildCache, ArchiveCache int64
}

// Config has the operator's settings for changes of environments.
type Config struct {
	// Service needs only its managers and limits.
	Service envmgr.Config
	// Proxy and NoProxy describe the upstream proxy.
	Proxy, NoProxy string
}

// Group has the environments of a runner.
type Group struct {
	// Revisions are the workspaces in which environments are built.
	Revisions *workspace.Manager
	Prefixes  *environments.Prefixes
	// Service and Wheels are nil if environments are not enabled.
	Service *envmgr.Service
	Wheels  *environments.Wheels

	base   exec.Base
	engine *execution.Engine
}

// Open opens the existing revisions. It precedes every launch.
func (g *Group) Open(b exec.Base, engine *execution.Engine, limits Limits) (err error) {
	g.base, g.engine = b, engine
	c := b.Files.Config
	c.Kind, c.Scratch, c.Quota = ids.Revision, true, limits.Revision
	dir := b.Path("environments")
	if g.Revisions, err = b.Files.OpenPrivate(dir, c); err != nil {
		return err
	}
	g.Prefixes = environments.NewPrefixes(dir, g.Revisions, engine, b.Disk.Store, b.Disk.Journal, b.Log)
	if b.Step != nil {
		g.Prefixes.Step = b.Step
	}
	return g.Prefixes.OpenCaches(limits.BuildCache, limits.ArchiveCache)
}

// OpenSteps adds the directories of unfinished steps to the workspaces that the engine recovers.
func (g *Group) OpenSteps(ctx context.Context, into map[string]*workspace.Workspace) error {
	open, err := g.base.Disk.Journal.Unfinished(ctx)
	if err != nil {
		return err
	}
	for _, o := range open {
		ws := o.Record.GetWorkspace()
		if _, err := ids.Parse(ids.Revision, ws); err != nil || into[ws] != nil {
			continue
		}
		w, err := g.Revisions.Get(ctx, ws, o.Record.GetAgent(), o.Record.GetEpoch())
		if err != nil {
			return err
		}
		into[ws] = w
	}
	return nil
}

// Start continues the changes that had not ended. It follows the engine's recovery and the start of transfers.
func (g *Group) Start(ctx context.Context, c Config) (err error) {
	b := g.base
	if g.Wheels, err = environments.NewWheels(b.Path("wheels")); err != nil {
		return err
	}
	steps := &environments.Steps{Runner: b.Name, Prefixes: g.Prefixes, Engine: g.engine, Wheels: g.Wheels,
		NetworkFallback: b.Host.NetworkFallback(), Proxy: c.Proxy, NoProxy: c.NoProxy}
	s := c.Service
	s.NewID = func(kind string) string { return g.engine.NewID(ids.Kind(kind)) }
	s.Kept = g.Wheels.Keep
	s.Changed = b.Files.Workspaces.AnnounceAgent
	s.Fetcher = environments.Fetch{Transfers: b.Files.Transfers}
	s.Ended = countChanges(b.Metrics, s.Managers)
	s.Step = b.Step
	g.Service = envmgr.New(s, environments.Records{Journal: b.Disk.Journal}, g.Prefixes, steps, b.Log)
	return g.Service.Recover(ctx)
}

// Stop precedes the stop of the engine and of transfers, which changes use. It can be repeated.
func (g *Group) Stop() {
	if g.Service != nil {
		g.Service.Close()
	}
}

// Close follows the closing of the engine.
func (g *Group) Close() {
	if g.Prefixes != nil {
		g.Prefixes.Close()
	}
}

package runnerd

import (
	"context"
	"math"
	"strings"

	"skerry.internal/envmgr"
	"skerry.internal/envmgr/conda"
	"skerry.internal/envmgr/pip"
	"skerry.internal/envmgr/rlang"
	"skerry.internal/runnerd/internal/environment"
	"skerry.internal/runnerd/internal/environment/programs"
	"skerry.internal/runnerd/internal/files/visitors"
	"skerry.internal/runnerd/workspace"
)

func (d *Daemon) openEnvironments(context.Context) error {
	e := d.cfg.Environments
	return d.environment.Open(d.base(), d.exec.Engine, environment.Limits{
		Revision:   workspace.Quota{Bytes: int64(e.Limits.Bytes), Entries: int64(e.Limits.Entries)},
		BuildCache: int64(e.BuildCache), ArchiveCache: int64(e.ArchiveCache)})
}

func (d *Daemon) startEnvironments(ctx context.Context) error {
	d.environment.Prefixes.RemoveInterimTrees()
	e, proxy := d.cfg.Environments, d.cfg.Network.UpstreamProxy
	if !e.Enabled {
		return nil
	}
	managers := d.deps.managers
	if managers == nil {
		uv, condaTool, err := d.packageTools(ctx)
		if err != nil {
			return err
		}
		managers = e.managers(d.cfg.Sandbox.ReadOnly, uv, condaTool)
	}
	return d.environment.Start(ctx, environment.Config{
		Service: envmgr.Config{Managers: managers, MaxEnvironments: e.PerAgent, MaxQueue: e.Queue, KeepRevisions: e.KeepRevisions, KeepRevisionsOf: d.revisionsOfVisitors,
			Awaited: d.heldRevisions},
		Proxy: proxy.URL, NoProxy: strings.Join(proxy.NoProxy, ",")})
}

// revisionsOfVisitors returns the keep_revisions of each visiting agent's home.
func (d *Daemon) revisionsOfVisitors(ctx context.Context) (map[string]int, error) {
	all, err := visitors.List(ctx, d.disk.Journal)
	keep := map[string]int{}
	for _, v := range all {
		if !v.HasLeft && v.Limits.KeepRevisions != nil {
			keep[v.Agent] = int(v.Limits.GetKeepRevisions())
		}
	}
	return keep, err
}

// heldRevisions returns the revisions with which the commands that wait in the leader's queue were submitted.
func (d *Daemon) heldRevisions(ctx context.Context) (map[string]bool, error) {
	held, err := d.disk.Journal.Held(ctx, "", math.MaxInt32)
	revisions := map[string]bool{}
	for _, h := range held {
		revisions[h.GetRevision()] = true
	}
	return revisions, err
}

// managers are those that this host is configured for, in the order in which
// they are tried for a language. shown are directories that sandboxes see.
func (e Environments) managers(shown []string, uv, condaTool programs.Program) []envmgr.Manager {
	base := pip.Config{Interpreter: e.Python, Preset: e.Preset, AllowIndexes: e.AllowIndexes, GitHosts: e.AllowGitHosts, ExtraHosts: e.ExtraHosts, FindLinks: e.FindLinks,
		Offline: e.Offline, Timeout: e.Timeout.D()}
	all := []envmgr.Manager{pip.New(base)}
	if uv.Host != "" {
		base.UV, base.SandboxUV = uv.Host, uv.Sandbox
		all = append(all, pip.New(base))
	}
	return append(all, rlang.New(rlang.Config{Interpreter: e.R, Preset: e.Preset, CRAN: e.CRAN, Bioconductor: e.Bioconductor, ExtraHosts: e.ExtraHosts,
		Offline: e.Offline, Timeout: e.Timeout.D()}), conda.New(conda.Config{Python: e.Python, Command: condaTool.Host, SandboxCommand: condaTool.Sandbox, Rattler: e.Rattler, Shown: shown, Preset: e.Preset,
		AllowChannels: e.AllowChannels, ExtraHosts: e.ExtraHosts, Offline: e.Offline, Timeout: e.Timeout.D()}))
}

package runnerd

import (
	"context"
	"path/filepath"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"skerry.internal/envmgr"
	"skerry.internal/envmgr/conda"
	"skerry.internal/envmgr/pip"
	"skerry.internal/envmgr/rlang"
	"skerry.internal/proto/ids"
	"skerry.internal/runnerd/environments"
	"skerry.internal/runnerd/internal/environment/programs"
	"skerry.internal/runnerd/workspace"
)

// openPrefixes makes the workspaces of revisions, before anything is launched.
func (d *Daemon) openPrefixes() error {
	c := d.workspaceConfig()
	limits := d.cfg.Environments.Limits
	c.Kind, c.Scratch = ids.Revision, true
	c.Quota = workspace.Quota{Bytes: int64(limits.Bytes), Entries: int64(limits.Entries)}
	dir := filepath.Join(d.cfg.DataDir, "environments")
	var err error
	// Their commits are no commits of workspaces: nobody scrapes these metrics.
	d.revisions, err = workspace.NewManager(dir, d.store, d.journal, c, d.deps.Logger, prometheus.NewRegistry())
	if err == nil {
		d.prefixes = environments.NewPrefixes(dir, d.revisions, d.engine, d.store, d.journal, d.deps.Logger)
		if d.deps.Step != nil {
			d.prefixes.Step = d.deps.Step
		}
		err = d.prefixes.OpenCaches(int64(d.cfg.Environments.BuildCache), int64(d.cfg.Environments.ArchiveCache))
	}
	return err
}

// openEnvironments takes up the changes of environments that had not ended.
func (d *Daemon) openEnvironments(ctx context.Context) (err error) {
	d.prefixes.RemoveInterimTrees()
	if !d.cfg.Environments.Enabled {
		return nil
	}
	if d.wheels, err = environments.NewWheels(filepath.Join(d.cfg.DataDir, "wheels")); err != nil {
		return err
	}
	steps := &environments.Steps{Runner: d.cfg.Name, Prefixes: d.prefixes, Engine: d.engine, Wheels: d.wheels,
		NetworkFallback: networkFallback(d.host.Report()), Proxy: d.cfg.Network.UpstreamProxy.URL, NoProxy: strings.Join(d.cfg.Network.UpstreamProxy.NoProxy, ",")}
	managers := d.deps.managers
	if managers == nil {
		uv, condaTool, err := d.packageTools(ctx)
		if err != nil {
			return err
		}
		managers = d.cfg.Environments.managers(d.cfg.Sandbox.ReadOnly, uv, condaTool)
	}
	cfg := envmgr.Config{Managers: managers, MaxEnvironments: d.cfg.Environments.PerAgent, MaxQueue: d.cfg.Environments.Queue,
		KeepRevisions: d.cfg.Environments.KeepRevisions, NewID: func(kind string) string { return d.engine.NewID(ids.Kind(kind)) }, Kept: d.wheels.Keep, Changed: d.workspaces.AnnounceAgent, Fetcher: environments.Fetch{Transfers: d.transfers}, Ended: environmentMetrics(d.deps.Metrics, managers), Step: d.deps.Step}
	d.environments = envmgr.New(cfg, environments.Records{Journal: d.journal}, d.prefixes, steps, d.deps.Logger)
	return d.environments.Recover(ctx)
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

// stepWorkspaces opens those of the steps that had not ended, for the engine.
func (d *Daemon) stepWorkspaces(ctx context.Context, into map[string]*workspace.Workspace) error {
	open, err := d.journal.Unfinished(ctx)
	if err != nil {
		return err
	}
	for _, o := range open {
		ws := o.Record.GetWorkspace()
		if _, err := ids.Parse(ids.Revision, ws); err != nil || into[ws] != nil {
			continue
		}
		w, err := d.revisions.Get(ctx, ws, o.Record.GetAgent(), o.Record.GetEpoch())
		if err != nil {
			return err
		}
		into[ws] = w
	}
	return nil
}

package runnerd

import (
	"context"
	"maps"
	"path/filepath"

	"github.com/prometheus/client_golang/prometheus"

	"skerry.internal/proto/ids"
	"skerry.internal/runnerd/internal/exec/rankcopy"
	"skerry.internal/runnerd/workspace"
)

// openRankCopies adds the directories of ranks to the workspaces that the engine recovers.
func openRankCopies(ctx context.Context, d *Daemon, into map[string]*workspace.Workspace) error {
	c := d.workspaceConfig()
	c.Kind = ids.RankCopy
	m, err := workspace.NewManager(filepath.Join(d.cfg.DataDir, "ranks"), d.store, d.journal, c, d.deps.Logger, prometheus.NewRegistry())
	if err != nil {
		return err
	}
	d.rankCopies = &rankcopy.Copies{Workspaces: m, Store: d.store, Engine: d.engine, Prefixes: d.prefixes, Log: d.deps.Logger}
	recorded, err := m.Recorded(ctx)
	maps.Copy(into, recorded)
	return err
}

package usage

import (
	"cmp"
	"context"
	"slices"
	"time"

	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

const storageEvery = 10 * time.Minute

// countedWorkspaces lists those of an agent that count as its storage.
func countedWorkspaces(view state.Reader, agent string) []*raftlogv1.Workspace {
	return slices.DeleteFunc(view.WorkspacesOfAgent(agent), func(ws *raftlogv1.Workspace) bool { return ws.GetLost() || ws.GetDeletion() != "" })
}

// storageOf returns the bytes of an agent's workspaces and artifacts.
func storageOf(view state.Reader, agent string) (bytes uint64) {
	for _, ws := range countedWorkspaces(view, agent) {
		bytes += ws.GetHead().GetBytes()
	}
	for _, version := range view.ArtifactsBy(agent) {
		bytes += version.GetSize()
	}
	return bytes
}

// storageRows returns current storage in the rows that the day has for it. The largest
// agents get their own first, and half of the rows remain for agents that run commands.
func storageRows(view state.Reader, runners links.Directory, day string) (rows []*raftlogv1.DailyUsage) {
	var own []*raftlogv1.DailyUsage
	ofInstances := instanceBytes(view, runners)
	for _, agent := range view.Agents() {
		if bytes := storageOf(view, agent.GetName()) + ofInstances[agent.GetName()]; bytes > 0 {
			row := view.UsageKey(day, agent.GetName())
			row.StorageBytes, own = bytes, append(own, row)
		}
	}
	slices.SortStableFunc(own, func(a, b *raftlogv1.DailyUsage) int { return cmp.Compare(b.StorageBytes, a.StorageBytes) })
	free, byKey := state.MaxUsageRows/2-len(view.Usage(day, day)), map[[2]string]*raftlogv1.DailyUsage{}
	for _, row := range own {
		bytes := row.StorageBytes
		if view.StoredUsage(row) == nil {
			if free--; free < 0 {
				row = view.SharedUsageKey(row)
			}
		}
		key := [2]string{row.Project, row.Agent}
		if byKey[key] == nil {
			row.StorageBytes, byKey[key], rows = 0, row, append(rows, row)
		}
		byKey[key].StorageBytes += bytes
	}
	return rows
}

// SampleStorage is a leader task. It writes only what exceeds the day's earlier samples.
func (c *Collector) SampleStorage(ctx context.Context) {
	task.Every(ctx, storageEvery, func() {
		view := c.Store.Read()
		rows := slices.DeleteFunc(storageRows(view, c.Links, dayOf(c.Store.Now())), func(row *raftlogv1.DailyUsage) bool {
			return row.GetStorageBytes() <= view.StoredUsage(row).GetStorageBytes()
		})
		if len(rows) == 0 || view.ActiveVersion() < state.UsageVersion {
			return
		}
		_, err := c.Store.Apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_RecordUsage{RecordUsage: &raftlogv1.RecordUsage{Rows: rows}}})
		if err != nil && ctx.Err() == nil {
			c.Logger.WarnContext(ctx, "record storage", "error", err)
		}
	})
}

func dayOf(t time.Time) string { return t.UTC().Format(time.DateOnly) }

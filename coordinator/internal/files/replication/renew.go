package replication

import (
	"context"
	"time"
)

// renewWait limits how long a prune waits for the replica, which may also lack large new snapshots.
const renewWait = 30 * time.Second

// RenewReplica implements routing.Replicas. After a failure, the replica keeps its history until the next one replaces it.
func (m *Mover) RenewReplica(ctx context.Context, workspace string) {
	view := m.Store.Read()
	ws := view.Workspace(workspace)
	holder := ws.GetReplica().GetRunner()
	isHomesOwnCopy := holder == ws.GetVisitHome() && ws.GetReplica().GetEpoch() < ws.GetEpoch() // the prune reaches that directly
	if isHomesOwnCopy || m.Links.Get(holder) == nil || holder == ws.GetRunner() || view.PoolRunner(ws.GetRunner()) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, renewWait)
	defer cancel()
	ws, err := m.latest(ctx, ws)
	if err == nil && ws != nil {
		err = m.Replicator.replicateTo(ctx, ws, holder, true)
	}
	if err != nil {
		m.Logger.InfoContext(ctx, "replica keeps pruned snapshots", "workspace", workspace, "runner", holder, "error", err)
	}
}

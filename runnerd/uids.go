package runnerd

import (
	"context"
	"os"

	"skerry.internal/runnerd/journal"
)

// agentUIDs returns the source of agents' UIDs. Its Count is 0 if agents have no users of their own.
func (d *Daemon) agentUIDs() journal.ClusterUIDs {
	all := d.cfg.AgentUIDs
	if os.Geteuid() != 0 || all.Count == 0 {
		return journal.ClusterUIDs{}
	}
	// No runner uses the last UID for an agent, because those with containerd keep it for the containers' root.
	return journal.ClusterUIDs{Journal: d.disk.Journal, First: all.First, Count: max(all.Count-1, 1), Assign: d.cluster.AssignUID}
}

// reportUIDs notifies each coordinator that attaches of the UIDs in use here.
func (d *Daemon) reportUIDs(ctx context.Context) {
	uids := d.agentUIDs()
	if uids.Count == 0 {
		return
	}
	d.cluster.OnAttach(ctx, func(ctx context.Context) {
		if err := uids.Report(ctx); err != nil { // each request for a UID has the same report
			d.deps.Logger.Debug("UIDs not reported", "err", err)
		}
	})
}

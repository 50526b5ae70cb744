package reclaim

import (
	"context"
	"maps"
	"slices"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// measureTimeout is how long runners get to measure. Then the reported sizes are used.
const measureTimeout = 20 * time.Second

func eraseRequest(d *raftlogv1.Deletion, e *raftlogv1.Erasure, dryRun bool) *connect.Request[skerryv1.EraseWorkspaceRequest] {
	return connect.NewRequest(&skerryv1.EraseWorkspaceRequest{Workspace: e.GetWorkspace(), Agent: e.GetAgent(), Epoch: e.GetEpoch(),
		Purge: d.GetKind() == skerryv1.DeletesAgent, DryRun: dryRun})
}

// measure lists what a deletion would remove.
func (s *Service) measure(ctx context.Context, view state.Reader, d *raftlogv1.Deletion) []*skerryv1.DeletionItem {
	ctx, cancel := context.WithTimeout(ctx, measureTimeout)
	defer cancel()
	erasures := append(view.Erasures(d), s.agentParts(view, d)...)
	items := make([][]*skerryv1.DeletionItem, len(erasures))
	task.Each(erasures, links.MaxConcurrent, func(i int, e *raftlogv1.Erasure) {
		sizes, measured := reported(view, e), false
		if l := s.Links.Get(e.GetRunner()); l != nil {
			if res, err := l.Reclaim.EraseWorkspace(ctx, eraseRequest(d, e, true)); err == nil {
				maps.Copy(sizes, res.Msg.GetBytes())
				measured = true
			}
		}
		if _, known := sizes[skerryv1.ItemInstances]; e.GetWorkspace() == "" && !known { // the runner is down or older
			_, bytes := links.Sum(s.Links.Census(e.GetRunner()).Report(), map[string]bool{e.GetAgent(): true})
			sizes, measured = map[string]uint64{skerryv1.ItemInstances: bytes}, false
		}
		for _, kind := range slices.Sorted(maps.Keys(sizes)) {
			if sizes[kind] > 0 || kind == skerryv1.ItemSnapshot || kind == skerryv1.ItemReplica {
				items[i] = append(items[i], &skerryv1.DeletionItem{Kind: kind, Workspace: e.GetWorkspace(), Runner: e.GetRunner(), Bytes: sizes[kind], LastReported: !measured})
			}
		}
	})
	return slices.Concat(items...)
}

// agentParts has an erasure without a workspace for each agent of a purge on each runner.
func (s *Service) agentParts(view state.Reader, d *raftlogv1.Deletion) (parts []*raftlogv1.Erasure) {
	for _, runner := range instanceRunners(view, s.Links, d) {
		for _, agent := range d.GetAgents() {
			parts = append(parts, &raftlogv1.Erasure{Runner: runner, Agent: agent})
		}
	}
	return parts
}

// reported returns the sizes that the state has for an erasure.
func reported(view state.Reader, e *raftlogv1.Erasure) map[string]uint64 {
	sizes, ws := map[string]uint64{}, view.Workspace(e.GetWorkspace())
	for _, b := range view.BranchesOfWorkspace(e.GetWorkspace()) {
		if b.GetRunner() == e.GetRunner() && (e.GetEpoch() == 0 || e.GetEpoch() == b.GetEpoch()) {
			sizes[skerryv1.ItemSnapshot] += b.GetBytes()
		}
	}
	if e.GetEpoch() == 0 && ws.GetRunner() == e.GetRunner() {
		sizes[skerryv1.ItemSnapshot] += ws.GetHead().GetBytes()
	}
	if e.GetEpoch() == 0 && ws.GetReplica().GetRunner() == e.GetRunner() {
		sizes[skerryv1.ItemReplica] = ws.GetHead().GetBytes()
	}
	return sizes
}

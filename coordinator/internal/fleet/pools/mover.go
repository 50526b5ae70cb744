package pools

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// mover moves workspaces between storage runners and pilots, and erases what they leave behind.
type mover struct {
	store         statestore.Store
	links         links.Directory
	workspaces    workspaces
	chooseStorage func(agent string, scope []string) string
	queue         *queue
	fleet         *fleet
	jobs          *jobs
}

// moveFor brings the workspace of e to a pilot. It always comes from its storage runner,
// which so has everything that the pilot starts with.
func (m *mover) moveFor(ctx context.Context, e *entry, pilot string) error {
	ws := m.store.Read().Workspace(e.GetWorkspace())
	if state.OnPilot(ws) {
		if err := m.workspaces.MoveIdle(ctx, ws, m.homeOf(ws), false); err != nil {
			return err
		}
		ws = m.store.Read().Workspace(e.GetWorkspace())
	}
	if err := routing.Usable(ws); err != nil || ws == nil {
		return err
	}
	if err := m.dropBranchesOf(ctx, ws.GetId()); err != nil {
		return err
	}
	err := m.workspaces.MoveIdle(ctx, ws, pilot, false)
	if problem.Of(err).GetReason() == problem.Unsupported && e.GetId() != "" {
		return m.queue.refuse(ctx, e, waiting, err)
	}
	return err
}

// homeOf returns a workspace's storage runner, or another if an admin has removed that.
func (m *mover) homeOf(ws *raftlogv1.Workspace) string {
	if m.store.Read().Runner(ws.GetHome()) == nil {
		return cmp.Or(m.chooseStorage(ws.GetAgent(), nil), ws.GetHome())
	}
	return ws.GetHome()
}

// dropBranches removes what moves have left behind. It needs mu.
func (m *mover) dropBranches(ctx context.Context, view state.Reader) {
	names := slices.Collect(maps.Keys(m.fleet.pilots))
	for _, r := range view.StorageRunners() {
		names = append(names, r.GetName())
	}
	for _, name := range names {
		for _, b := range view.BranchesOfRunner(name) {
			if m.obsolete(view, b) {
				m.jobs.start(ctx, b.GetWorkspace(), func() error { return m.dropBranchesOf(ctx, b.GetWorkspace()) })
			}
		}
	}
}

// obsolete reports whether a branch can be erased now. The one on the storage runner
// stays while the workspace is away, because it is its first replica.
func (m *mover) obsolete(view state.Reader, b *raftlogv1.Branch) bool {
	ws, pilot := view.Workspace(b.GetWorkspace()), view.Pilot(b.GetRunner())
	return routing.Usable(ws) == nil && b.GetDeletion() == "" && m.links.Get(b.GetRunner()) != nil &&
		(pilot != nil && pilot.GetReason() == "" || b.GetRunner() == ws.GetHome() && b.GetRunner() == ws.GetRunner())
}

// dropBranchesOf runs as the workspace's job, so that no move returns to a runner that is erasing.
func (m *mover) dropBranchesOf(ctx context.Context, workspace string) error {
	for _, b := range m.store.Read().BranchesOfWorkspace(workspace) {
		l := m.links.Get(b.GetRunner())
		if l == nil || !m.obsolete(m.store.Read(), b) {
			continue
		}
		if err := dropBranch(ctx, m.store, l, b, true); err != nil {
			return err
		}
	}
	return nil
}

// dropBranch erases a branch, and then its record. l is nil for a runner that was removed.
func dropBranch(ctx context.Context, store statestore.Store, l *links.Link, b *raftlogv1.Branch, keepExecutions bool) error {
	if l != nil {
		req := &skerryv1.EraseWorkspaceRequest{Workspace: b.GetWorkspace(), Agent: b.GetAgent(), Epoch: b.GetEpoch(), KeepExecutions: keepExecutions}
		if _, err := l.Reclaim.EraseWorkspace(ctx, connect.NewRequest(req)); err != nil {
			return err
		}
		defer l.Fenced.Delete(b.GetId())
	}
	return apply(ctx, store, &raftlogv1.Command{Op: &raftlogv1.Command_DropBranch{DropBranch: &raftlogv1.Branch{Id: b.GetId()}}})
}

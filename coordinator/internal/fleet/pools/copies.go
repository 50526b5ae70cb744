package pools

import (
	"context"
	"slices"
	"sync"
	"time"

	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

const (
	// A workspace keeps its maxCopies latest copies on the runners that it has visited, each for copyLife.
	maxCopies = 8
	copyLife  = 24 * time.Hour
	// copiesEvery notices their age, and disks that fill.
	copiesEvery = 10 * time.Second
	// Copies leave a tenth of a disk free, or maxSpare bytes of a large one.
	maxSpare = 10 << 30
	// eraseWait limits how long a prune waits for copies to be erased.
	eraseWait = 10 * time.Second
)

// copies erases the branches that visits have left, once they no longer help.
type copies struct {
	store        statestore.Store
	links        links.Directory
	jobs         *jobs
	steps        *steps
	collectUsage func(ctx context.Context, runner string) error
	// checked is the time of the last round that looked at them, and any says that it found some.
	checked time.Time
	any     bool
	// waiting counts the calls of EraseCopies. mu guards it.
	waiting int
	// pruned has the ids of the copies that hold what a prune has removed. The next leader erases them after copyLife.
	pruned sync.Map
	// logsPruned has, by workspace id, the workspace's epoch at its last prune of logs. No log of an earlier epoch is copied home.
	logsPruned sync.Map
}

// EraseCopies implements routing.Copies.
func (m *Manager) EraseCopies(ctx context.Context, workspace string, pruned routing.Pruned) {
	c, view := m.copies, m.store.Read()
	if pruned.Logs && hasCopies(view, workspace) {
		c.logsPruned.Store(workspace, view.Workspace(workspace).GetEpoch())
	}
	for _, b := range view.BranchesOfWorkspace(workspace) {
		if pruned != (routing.Pruned{}) && b.GetCopy() {
			c.pruned.Store(b.GetId(), true)
		}
	}
	erased := func() bool {
		view := m.store.Read()
		return !slices.ContainsFunc(view.BranchesOfWorkspace(workspace), func(b *raftlogv1.Branch) bool {
			drop, _ := c.obsolete(view, b)
			return drop && b.GetCopy()
		})
	}
	if erased() {
		return
	}
	m.mu.update(func() { c.waiting++ })
	defer m.mu.update(func() { c.waiting-- })
	ctx, cancel := context.WithTimeout(ctx, eraseWait)
	defer cancel()
	m.mu.await(ctx, erased)
}

// copyOn returns the latest branch that a workspace's visits have left on a runner, or nil.
func copyOn(view state.Reader, ws *raftlogv1.Workspace, runner string) (last *raftlogv1.Branch) {
	for _, b := range view.BranchesOfWorkspace(ws.GetId()) {
		if b.GetCopy() && b.GetRunner() == runner && b.GetEpoch() > last.GetEpoch() {
			last = b
		}
	}
	return last
}

func hasCopies(view state.Reader, workspace string) bool {
	return slices.ContainsFunc(view.BranchesOfWorkspace(workspace), (*raftlogv1.Branch).GetCopy)
}

// spares reports whether a runner's disk can take so many bytes of copies.
func spares(l *links.Link, bytes uint64) bool {
	room := l.Inventory().Room
	return room.GetDisk() == 0 || room.GetDiskFree() >= bytes+min(room.GetDisk()/10, maxSpare)
}

// round reports whether there may be copies. It needs mu.
func (c *copies) round(ctx context.Context, view state.Reader) bool {
	if c.any && c.waiting == 0 && time.Since(c.checked) < time.Second {
		return true
	}
	for id := range c.pruned.Range {
		if view.Branch(id.(string)) == nil {
			c.pruned.Delete(id)
		}
	}
	for id := range c.logsPruned.Range {
		if !hasCopies(view, id.(string)) {
			c.logsPruned.Delete(id)
		}
	}
	all := view.VisitCopies()
	c.checked, c.any = time.Now(), len(all) > 0
	for _, b := range all {
		if drop, _ := c.obsolete(view, b); drop {
			c.jobs.start(ctx, b.GetWorkspace(), func() error { return c.drop(ctx, b.GetWorkspace()) })
		}
	}
	return c.any
}

// obsolete reports whether a copy can be erased now, and whether that is the last that its runner has of the workspace.
func (c *copies) obsolete(view state.Reader, b *raftlogv1.Branch) (drop, last bool) {
	ws, runner, l := view.Workspace(b.GetWorkspace()), view.Runner(b.GetRunner()), c.links.Get(b.GetRunner())
	switch {
	case routing.Usable(ws) != nil || b.GetDeletion() != "" || l == nil && runner != nil:
		return false, false
	case runner == nil || ws.GetRunner() == b.GetRunner() || copyOn(view, ws, b.GetRunner()).GetId() != b.GetId():
		return true, false
	case b.GetRunner() == ws.GetVisitHome():
		return false, false
	case c.links.Get(recordKeeper(ws)) == nil: // the copy may have the only records of its executions
		return false, false
	}
	later := map[string]bool{}
	for _, other := range view.BranchesOfWorkspace(ws.GetId()) {
		if other.GetCopy() && other.GetEpoch() > b.GetEpoch() && other.GetRunner() != state.HomeOf(ws) {
			later[other.GetRunner()] = true
		}
	}
	old := len(later) >= maxCopies || c.store.Now().Sub(b.GetCreated().AsTime()) > copyLife
	_, pruned := c.pruned.Load(b.GetId())
	return old || pruned || runner.GetDrain() != nil || !spares(l, 0), true
}

// drop runs as the workspace's job, so that no visit returns to a runner that is erasing.
func (c *copies) drop(ctx context.Context, workspace string) error {
	for _, b := range c.store.Read().BranchesOfWorkspace(workspace) {
		drop, last := c.obsolete(c.store.Read(), b)
		if !b.GetCopy() || !drop {
			continue
		}
		if last { // the records of its executions go too, and their home does not count them
			if err := c.collectUsage(ctx, b.GetRunner()); err != nil {
				return err
			}
			if err := c.saveRecords(ctx, b); err != nil {
				return err
			}
		}
		if err := dropBranch(ctx, c.store, c.links.Get(b.GetRunner()), b, !last); err != nil {
			return err
		}
	}
	return nil
}

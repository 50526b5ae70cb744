package routing

import (
	"cmp"
	"context"
	"sync"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

// migrationWait is how long a call waits for a workspace that a drain is moving.
const migrationWait = time.Hour

// Gate tracks the calls in flight to each workspace or instance, and holds new ones during a move.
type Gate struct {
	mu sync.Mutex
	// calls identifies a call by its context's Done channel, since it can enter twice.
	calls map[string]map[<-chan struct{}]bool
	holds map[string]chan struct{}
}

// enter waits while the workspace is held. The call counts until ctx ends.
func (g *Gate) enter(ctx context.Context, id string) error {
	for {
		held := g.tryEnter(ctx, id)
		if held == nil {
			return nil
		}
		select {
		case <-held:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (g *Gate) tryEnter(ctx context.Context, id string) (held <-chan struct{}) {
	g.mu.Lock()
	defer g.mu.Unlock()
	call := ctx.Done()
	if call == nil || g.calls[id][call] {
		return nil
	}
	if held := g.holds[id]; held != nil {
		return held
	}
	if g.calls == nil {
		g.calls = map[string]map[<-chan struct{}]bool{}
	}
	if g.calls[id] == nil {
		g.calls[id] = map[<-chan struct{}]bool{}
	}
	g.calls[id][call] = true
	context.AfterFunc(ctx, func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		if delete(g.calls[id], call); len(g.calls[id]) == 0 {
			delete(g.calls, id)
		}
	})
	return nil
}

// Hold makes new calls to a workspace wait until release.
func (g *Gate) Hold(id string) (release func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.holds == nil {
		g.holds = map[string]chan struct{}{}
	}
	held := make(chan struct{})
	g.holds[id] = held
	return func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		if g.holds[id] == held {
			delete(g.holds, id)
		}
		close(held)
	}
}

// InFlight counts the calls that have passed the gate and not ended.
func (g *Gate) InFlight(id string) int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.calls[id])
}

// Migrating reports whether a drain is moving a runner's data, and lets agents work.
func Migrating(r *raftlogv1.Runner) bool {
	m := r.GetDrain().GetMigration()
	return m != nil && !m.GetEnded()
}

// Admit lets a call use a workspace. It waits for a move, and returns the record
// from after it.
func (c *Router) Admit(ctx context.Context, ws *raftlogv1.Workspace) (*raftlogv1.Workspace, error) {
	if err := c.Gate.enter(ctx, ws.GetId()); err != nil {
		return nil, err
	}
	view, id := c.Store.Read(), auth.Caller(ctx)
	now := view.Workspace(ws.GetId())
	if now == nil {
		return nil, problem.Missing("workspace", "the workspace was deleted")
	}
	if err := notDeleted(view, now); err != nil {
		return nil, err
	}
	if home := state.HomeOf(now); home != state.HomeOf(ws) && !id.Allows(home) {
		return nil, id.OutOfScope(home, "workspace")
	}
	limit := restoreWait
	if now.GetRestore().GetForkOf() != "" && now.GetHead().GetDetail() == "" { // no attempt has failed
		limit = forkWait
	}
	if now.GetHandover() != "" && (now.GetHome() != "" || now.GetRestore().GetVisit() || Migrating(view.Runner(view.Branch(now.GetHandover()).GetRunner()))) {
		limit = migrationWait
	}
	after := c.AwaitRestore(ctx, now, limit)
	if back := c.Store.Read().Workspace(ws.GetId()); after.GetRestore().GetVisit() && back.GetEpoch() > after.GetEpoch() { // the visit was given up
		return c.Admit(ctx, back)
	}
	return after, nil
}

// enter is Admit and Reach.
func (c *Router) enter(ctx context.Context, ws *raftlogv1.Workspace) (Target, error) {
	ws, err := c.Admit(ctx, ws)
	if err != nil {
		return Target{}, err
	}
	return c.Reach(ws)
}

// notDeleted refuses a workspace in its undo period: later work would be lost too.
func notDeleted(view state.Reader, ws *raftlogv1.Workspace) error {
	id := cmp.Or(ws.GetDeletion(), view.Agent(ws.GetAgent()).GetDeletion())
	if id == "" {
		return nil
	}
	return problem.New(connect.CodeFailedPrecondition, problem.DeletionPending, "use another runner, or ask an admin to run: skerry deletion undo "+id,
		"workspace %s will be removed by deletion %s at %s", ws.GetId(), id, view.Deletion(id).GetDue().AsTime().Format(time.RFC3339))
}

// awaitErasure waits a limited time until the agent can get a new workspace on a runner.
func awaitErasure(ctx context.Context, store statestore.Store, agent, runner string) {
	ctx, cancel := context.WithTimeout(ctx, restoreWait)
	defer cancel()
	for {
		changed := store.Changed()
		if !store.Read().Erasing(agent, runner) || !task.AwaitChange(ctx, changed, task.Debounce) {
			return
		}
	}
}

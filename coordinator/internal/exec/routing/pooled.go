package routing

import (
	"cmp"
	"context"
	"slices"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/fleet/fit"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// namesPool reports whether a name stands for the caller's pooled workspace. That of
// a pilot does even after the pilot has gone.
func namesPool(view state.Reader, runner string) bool {
	return view.PoolRunner(runner) || state.PilotName.MatchString(runner) && view.Runner(runner) == nil && len(view.Pools()) > 0
}

// pooledWorkspace finds the caller's pooled workspace, or creates it on a storage runner.
func (c *Router) pooledWorkspace(ctx context.Context, runner string) (*raftlogv1.Workspace, error) {
	id := auth.Caller(ctx)
	ws := c.Store.Read().Pooled(id.Subject)
	if ws == nil {
		unlock, err := c.Assigns.Lock(ctx, id.Subject)
		if err != nil {
			return nil, err
		}
		defer unlock()
		if ws, err = c.createPooled(ctx, id, runner); err != nil {
			return nil, err
		}
	}
	for _, name := range []string{ws.GetHome(), ws.GetRunner()} {
		if !id.Allows(name) {
			return nil, id.OutOfScope(name, "")
		}
	}
	return ws, notDeleted(c.Store.Read(), ws)
}

// createPooled needs the agent's lock in Assigns.
func (c *Router) createPooled(ctx context.Context, id auth.Identity, runner string) (*raftlogv1.Workspace, error) {
	view := c.Store.Read()
	if ws := view.Pooled(id.Subject); ws != nil {
		return ws, nil
	}
	if !view.Runner(runner).GetStorageOnly() {
		if runner = c.Placer.ChooseStorage(id.Subject, id.Runners); runner == "" {
			return nil, noStorage(c.Placer.RunnersFor(view, id.Subject), id.Runners)
		}
	}
	return c.createWorkspace(ctx, id.Subject, runner)
}

// noStorage says why no storage runner in a token's scope takes a new workspace.
func noStorage(runners []fit.Runner, scope []string) error {
	runners = slices.DeleteFunc(runners, func(r fit.Runner) bool { return !r.Storage || !r.Up || !state.AllowsRunner(scope, r.Name) })
	rejected := fit.Workspace.Without(fit.Occupied, fit.Storage).Place(runners, fit.Request{}).Rejected
	if len(rejected) == 0 {
		return problem.New(connect.CodeUnavailable, problem.NoRunner, "start a runnerd with storage_only that the token allows", "pools need a storage runner, and none is up").Retry()
	}
	return problem.New(connect.CodeUnavailable, problem.NoRunner, "repeat the call when that is fixed", "no storage runner takes a new workspace: %s", reject(rejected)).Retry()
}

// ChooseStorage returns the storage runner that placement prefers, or "".
func (s *Placer) ChooseStorage(agent string, scope []string) string {
	view := s.Store.Read()
	return s.Choose(&raftlogv1.Workspace{Agent: agent}, func(runner string) bool {
		return view.Runner(runner).GetStorageOnly() && state.AllowsRunner(scope, runner)
	})
}

// refuseStart rejects work for a storage runner or a leaving pilot. It follows Summon
// only if the workspace moved in between.
func refuseStart(view state.Reader, runner string) error {
	if view.Runner(runner).GetStorageOnly() || view.Pilot(runner).GetReason() != "" {
		return problem.New(connect.CodeUnavailable, problem.WaitingForPilot, "repeat the call", "the workspace is between two pilots").Retry()
	}
	return nil
}

// recordsAt is workspaceAt for reading executions. Storage runners and pilots have
// those of a pooled workspace wherever that is, and also while it moves. So have those of a visit.
func recordsAt(view state.Reader, agent, runner string) *raftlogv1.Workspace {
	ws := workspaceAt(view, agent, runner)
	pooled := (ws == nil || Usable(ws) != nil) && view.PoolRunner(runner) && view.Homed(agent) != nil
	if pooled || ws.GetRestore().GetVisit() {
		return &raftlogv1.Workspace{Agent: agent, Runner: runner}
	}
	return ws
}

// withStorage adds the storage runner of the agent's executions to the runners to ask.
func withStorage(view state.Reader, agent string, asked []*raftlogv1.Workspace) []*raftlogv1.Workspace {
	home := view.Homed(agent).GetHome()
	if view.Runner(home) == nil {
		return asked
	}
	return append(asked, recordsAt(view, agent, home))
}

// withHomes returns the places of workspaces' executions: their runners, and the homes of those on a visit.
func withHomes(view state.Reader, workspaces []*raftlogv1.Workspace) (places []*raftlogv1.Workspace) {
	for _, ws := range workspaces {
		if ws.GetRestore().GetVisit() {
			places = append(places, recordsAt(view, ws.GetAgent(), ws.GetRunner()))
		} else {
			places = append(places, ws)
		}
		if home := ws.GetVisitHome(); home != "" {
			places = append(places, &raftlogv1.Workspace{Agent: ws.GetAgent(), Runner: home})
		}
	}
	return places
}

// withoutCopies keeps one record of each execution: the one that is furthest along.
func withoutCopies[Item interface{ GetId() string }](items []Item, record func(Item) *skerryv1.Execution) []Item {
	progress := func(item Item) int {
		e := record(item)
		return slices.Index([]bool{skerryv1.Terminal(e.GetState()), e.GetEpoch() > 0, true}, true)
	}
	slices.SortFunc(items, func(a, b Item) int {
		return cmp.Or(cmp.Compare(b.GetId(), a.GetId()), cmp.Compare(progress(a), progress(b)))
	})
	return slices.CompactFunc(items, func(a, b Item) bool { return a.GetId() == b.GetId() })
}

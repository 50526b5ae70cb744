package replication

import (
	"slices"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/coordinator/state"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// destination is the only place that decides where a draining runner's data goes.
// Of the runners that the drain allows and that fit, it takes the one with the
// workspace's replica, or else the one that placement prefers.
func (m *Migrator) destination(from *raftlogv1.Runner, ws *raftlogv1.Workspace, fits func(runner string) bool) (string, error) {
	only := from.GetDrain().GetMigration().GetTo()
	allowed := func(runner string) bool {
		return runner != from.GetName() && (len(only) == 0 || slices.Contains(only, runner)) && fits(runner)
	}
	replica := ws.GetReplica().GetRunner()
	for _, eligible := range []func(string) bool{func(runner string) bool { return runner == replica && allowed(runner) }, allowed} {
		if name := m.Mover.Placer.Choose(ws, eligible); name != "" {
			return name, nil
		}
	}
	return "", problem.New(connect.CodeUnavailable, problem.NoRunner,
		"start or uncordon a permanent runner that the agent's tokens allow, that has free space, supports its environments and where it has no other workspace", "no runner can take it").Retry()
}

// workspaceDestination chooses a runner where the agent can continue to work.
func (m *Migrator) workspaceDestination(from *raftlogv1.Runner, ws *raftlogv1.Workspace) (string, error) {
	view, allowed := m.Mover.Store.Read(), m.tokensAllow(from, ws.GetAgent())
	return m.destination(from, ws, func(runner string) bool {
		return allowed(runner) && m.Mover.Replicator.mayTake(view, ws, runner) && movesBundles(view, m.Mover.Links.Get(from.GetName()), m.Mover.Links.Get(runner))
	})
}

// tokensAllow returns a test for the runners that every token of an agent allows, if it allows from.
func (m *Migrator) tokensAllow(from *raftlogv1.Runner, agent string) func(runner string) bool {
	view, now := m.Mover.Store.Read(), timestamppb.New(m.Mover.Store.Now())
	tokens := slices.DeleteFunc(view.TokensOf(agent), func(t *raftlogv1.Token) bool {
		return t.GetRole() == skerryv1.RoleRunner || !state.Usable(t, now) || !state.AllowsRunner(t.GetRunners(), from.GetName())
	})
	return func(runner string) bool {
		return !slices.ContainsFunc(tokens, func(t *raftlogv1.Token) bool { return !state.AllowsRunner(t.GetRunners(), runner) })
	}
}

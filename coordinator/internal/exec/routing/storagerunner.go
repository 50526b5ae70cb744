package routing

import (
	"cmp"
	"context"
	"slices"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// StorageOf returns the storage runner to which pilots hand an agent's instances and records over, or "".
// For an agent without a workspace on one, it is the first that its tokens allow.
func StorageOf(view state.Reader, agent string) (name string) {
	if home := view.Homed(agent).GetHome(); view.Runner(home).GetStorageOnly() {
		return home
	}
	all := view.StorageRunners()
	for _, r := range all {
		excludes := func(t *raftlogv1.Token) bool { return !state.AllowsRunner(t.GetRunners(), r.GetName()) }
		if len(all) == 1 || !slices.ContainsFunc(view.TokensOf(agent), excludes) {
			return r.GetName()
		}
		name = cmp.Or(name, r.GetName())
	}
	return name
}

// storageWith returns the storage runner that has the record of an ended pilot's execution. It asks
// them if there are several, because StorageOf can change.
func (c ExecutionRouter) storageWith(ctx context.Context, view state.Reader, id string) string {
	ctx, cancel := context.WithTimeout(ctx, links.AskTimeout)
	defer cancel()
	all := view.StorageRunners()
	for _, r := range all {
		if l := c.Router.Links.Get(r.GetName()); l != nil && len(all) > 1 {
			if _, err := l.Control.FindExecution(ctx, connect.NewRequest(&skerryv1.FindExecutionRequest{ExecutionId: id})); err == nil {
				return l.Name
			}
		}
	}
	return StorageOf(view, auth.Caller(ctx).Subject)
}

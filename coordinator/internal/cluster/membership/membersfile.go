package membership

import (
	"context"
	"encoding/json"
	"slices"

	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/base/atomicfile"
)

// WriteMembersFile keeps the members' endpoints in a file until ctx ends. Clients on
// this host read it to reach the cluster while this coordinator is down.
func (c *Members) WriteMembersFile(ctx context.Context, path string) {
	var written []string
	for {
		changed := c.Node.ChangedIn(state.Fleet)
		endpoints := links.CoordinatorEndpoints(c.Node.Read())
		// Before that, the state is empty or an old snapshot's.
		current := c.Node.Raft.CommitIndex() > 0 && slices.Contains(endpoints, c.Advertise)
		if current && !slices.Equal(endpoints, written) {
			text, _ := json.Marshal(endpoints) // strings always encode
			if err := atomicfile.Write(path, text, 0o600); err != nil {
				c.Logger.WarnContext(ctx, "write the list of coordinators", "error", err)
			} else {
				written = endpoints
			}
		}
		if !task.WaitChange(ctx, changed) {
			return
		}
	}
}

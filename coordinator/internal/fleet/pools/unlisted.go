package pools

import (
	"context"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/state"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// noteUnlisted remembers the entries that are missing from a runner's list. It needs mu.
func (q *queue) noteUnlisted(runner string, listed map[string]*skerryv1.Held) {
	for id, e := range q.entries {
		if e.storage == runner && listed[id] == nil {
			q.unlisted[id] = e
		}
	}
}

// checkUnlisted notifies agents of the held executions that a permanent runner has lost with its data. It needs mu.
func (v *visitor) checkUnlisted(ctx context.Context, view state.Reader) {
	for id, e := range v.queue.unlisted {
		if view.PoolRunner(e.storage) {
			delete(v.queue.unlisted, id)
			continue
		}
		o := orphan{id: id, agent: e.GetAgent(), visited: e.pilot}
		v.jobs.start(ctx, "unlisted "+id, func() error {
			err := v.reportUnlisted(ctx, e.storage, o)
			if err == nil {
				v.queue.mu.update(func() { delete(v.queue.unlisted, id) })
			}
			return err
		})
	}
}

// reportUnlisted posts a notice unless a runner has the execution, and so reports its end.
// The home has it if the execution started or ended there just before the link broke.
func (v *visitor) reportUnlisted(ctx context.Context, home string, o orphan) error {
	for _, runner := range []string{o.visited, home} {
		if v.store.Read().Runner(runner) == nil {
			continue
		}
		_, err := readOn(ctx, v.links, orphan{id: o.id, agent: o.agent, visited: runner})
		if connect.CodeOf(err) != connect.CodeNotFound {
			return err
		}
	}
	text := "execution lost before it started: runner " + home + ", which had queued it, returned without its data"
	if o.visited != "" {
		text = "execution lost, with an unknown outcome: runners " + home + " and " + o.visited + " have no record of it"
	}
	text += "; submit it again, unless an admin is restoring the data_dir of " + home
	return statestore.PostNotice(ctx, v.store, &raftlogv1.InboxEntry{Agent: o.agent, Kind: state.EntryExecutionEnd, Id: o.id, Text: text})
}

package pools

import (
	"context"
	"fmt"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// completions remembers the executions whose end their agent has received.
type completions interface {
	Has(id string) bool
	Add(id string)
}

// orphan is an unfinished execution of a runner that is removed.
type orphan struct {
	id, agent string
	// visited is the runner that may have it, or "". certain says that it does.
	visited string
	certain bool
}

// Removing precedes the removal of a permanent runner. queued counts the commands that would be lost.
// After the removal, call report, which notifies the agents in place of that runner.
func (r *Executions) Removing(ctx context.Context, runner string) (queued int, report func(context.Context)) {
	view := r.store.Read()
	if view.PoolRunner(runner) {
		return 0, func(context.Context) {}
	}
	if r.queue.holds(runner) {
		_, _ = r.queue.open(ctx, runner) // after a failure, the last list stands in
	}
	notices, orphans := r.workspaceNotices(view, runner), r.orphans(runner)
	for _, o := range orphans {
		if o.visited == "" {
			queued++
		}
	}
	return queued, func(ctx context.Context) {
		ctx = context.WithoutCancel(ctx)
		for _, o := range orphans {
			if text := r.unreportedEnd(ctx, runner, o); text != "" {
				r.seen.Add(o.id)
				notices = append(notices, &raftlogv1.InboxEntry{Agent: o.agent, Kind: state.EntryExecutionEnd, Id: o.id, Text: text})
			}
		}
		for _, notice := range notices {
			if err := statestore.PostNotice(ctx, r.store, notice); err != nil {
				r.logger.ErrorContext(ctx, "agent not notified of a loss", "agent", notice.GetAgent(), "loss", notice.GetText(), "error", err)
			}
		}
	}
}

// workspaceNotices covers the executions whose ids the leader does not know: those that ran on the
// runner itself, and all that it holds if it has not been connected to this leader.
func (r *Executions) workspaceNotices(view state.Reader, runner string) (notices []*raftlogv1.InboxEntry) {
	for _, ws := range view.WorkspacesOfRunner(runner) {
		if ws.GetVisitHome() == "" && !ws.GetLost() {
			text := fmt.Sprintf("Runner %s was removed. Workspace %s is lost until an admin restores it, and its unfinished commands have ended.", runner, ws.GetId())
			notices = append(notices, &raftlogv1.InboxEntry{Agent: ws.GetAgent(), Kind: state.EntryWorkspaceLost, Id: ws.GetId(), Text: text})
		}
	}
	for _, ws := range view.Visitors() {
		if ws.GetVisitHome() == runner && !r.queue.hasRead(runner) {
			text := fmt.Sprintf("Runner %s was removed, with any commands of workspace %s that were still queued. The workspace stays on runner %s, "+
				"which has the commands that had started. List your executions, and submit the missing ones again.", runner, ws.GetId(), ws.GetRunner())
			notices = append(notices, &raftlogv1.InboxEntry{Agent: ws.GetAgent(), Kind: state.EntryExecutionsLost, Id: ws.GetId(), Text: text})
		}
	}
	return notices
}

func (r *Executions) orphans(runner string) (all []orphan) {
	r.queue.mu.Lock()
	defer r.queue.mu.Unlock()
	for _, e := range r.queue.sorted() {
		if e.storage == runner {
			all = append(all, orphan{id: e.GetId(), agent: e.GetAgent(), visited: e.pilot, certain: e.phase == sent})
		}
	}
	return all
}

// unreportedEnd returns the text of an orphan's inbox entry. It returns "" if the agent has had one, or will get it from the visited runner.
func (r *Executions) unreportedEnd(ctx context.Context, home string, o orphan) string {
	const again = "; submit it again"
	switch {
	case r.seen.Has(o.id):
		return ""
	case o.visited == "":
		return "execution lost before it started: runner " + home + ", which had queued it, was removed" + again
	case r.store.Read().Runner(o.visited) == nil:
		return "execution lost, with an unknown outcome: runners " + home + " and " + o.visited + " were removed"
	}
	x, err := readOn(ctx, r.links, o)
	switch {
	case connect.CodeOf(err) == connect.CodeNotFound:
		return "execution lost: runner " + home + " was removed, and runner " + o.visited + " has no record of it" + again
	case err != nil && !o.certain:
		return "execution may be lost: runner " + home + " was removed; check its id when runner " + o.visited + " is up"
	case skerryv1.Terminal(x.GetState()): // it ended while its home seemed to be connected
		return fmt.Sprintf("execution %s on runner %s", x.GetState(), o.visited)
	}
	return ""
}

func readOn(ctx context.Context, runners links.Directory, o orphan) (*skerryv1.Execution, error) {
	ctx, cancel := context.WithTimeout(ctx, links.AskTimeout)
	defer cancel()
	l := runners.Get(o.visited)
	if l == nil {
		return nil, rpcerr.Unreachable(o.visited)
	}
	at := routing.Target{Link: l, Workspace: &raftlogv1.Workspace{Agent: o.agent, Runner: l.Name}}
	res, err := routing.Forward(ctx, at, &skerryv1.GetExecutionRequest{ExecutionId: o.id, WaitMs: new(uint32(0))}, l.Executions.GetExecution, routing.Reads)
	if err != nil {
		return nil, err
	}
	return res.Msg.GetExecution(), nil
}

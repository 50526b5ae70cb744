package pools

import (
	"context"
	"fmt"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/ids"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// recordsPage is the longest list of executions that a runner returns.
const recordsPage = 200

// recordKeeper returns the runner that keeps the records of a workspace's executions.
func recordKeeper(ws *raftlogv1.Workspace) string {
	if state.OnPilot(ws) {
		return ws.GetHome()
	}
	return state.HomeOf(ws)
}

// saveRecords gives the home the executions that it lacks, out of those that are erased with a runner's last copy.
// Retention and prunes remove logs but keep the records, so this restores no log that the home has removed.
func (c *copies) saveRecords(ctx context.Context, b *raftlogv1.Branch) error {
	from := c.links.Get(b.GetRunner())
	if from == nil {
		return rpcerr.Unreachable(b.GetRunner())
	}
	at := routing.Target{Link: from, Workspace: &raftlogv1.Workspace{Agent: b.GetAgent(), Runner: from.Name}}
	for list := (&skerryv1.ListExecutionsRequest{Limit: recordsPage}); ; {
		page, err := routing.Forward(ctx, at, list, from.Executions.ListExecutions, routing.Reads)
		if err != nil {
			return err
		}
		for _, e := range page.Msg.GetExecutions() {
			if err := c.saveRecord(ctx, from, b, e); err != nil {
				return fmt.Errorf("save execution %s: %w", e.GetId(), err)
			}
		}
		list.PageToken = page.Msg.GetNextPageToken()
		if list.GetPageToken() == "" {
			return nil
		}
	}
}

func (c *copies) saveRecord(ctx context.Context, from *links.Link, b *raftlogv1.Branch, e *skerryv1.Execution) error {
	if !erasedWith(c.store.Read(), b, e) {
		return nil
	}
	if kept, err := c.keptElsewhere(ctx, b, e); kept || err != nil {
		return err
	}
	// The home also lacks the record if the workspace was deleted in the meantime.
	ws := c.store.Read().Workspace(b.GetWorkspace())
	if err := routing.Usable(ws); err != nil || ws == nil {
		return err
	}
	return c.steps.copyHome(ctx, from, ws, e.GetId(), c.extentOf(b, e))
}

// erasedWith reports whether a runner erases an execution with its last copy of a workspace. It follows the runner's eraser.
func erasedWith(view state.Reader, b *raftlogv1.Branch, e *skerryv1.Execution) bool {
	if routing.IsStep(e.GetWorkspace()) {
		hasOwnWorkspace := view.WorkspaceNamed(b.GetAgent(), b.GetRunner()) != nil
		return !hasOwnWorkspace || view.WorkspaceWith(e.GetWorkspace()).GetId() == b.GetWorkspace()
	}
	earlierVisit := e.GetEpoch() < b.GetEpoch() && issuerOf(view, e) != b.GetRunner()
	inEpoch := e.GetEpoch() == b.GetEpoch() || earlierVisit
	return e.GetWorkspace() == b.GetWorkspace() && inEpoch
}

// issuerOf returns the runner that gave an execution its id, or "" if that was removed.
func issuerOf(view state.Reader, e *skerryv1.Execution) string {
	id, err := ids.Parse(ids.Execution, e.GetId())
	if err != nil {
		return ""
	}
	return view.RunnerByNumber(id.Runner()).GetName()
}

// keptElsewhere reports whether the home has an execution's final record, or a former home that still serves it.
func (c *copies) keptElsewhere(ctx context.Context, b *raftlogv1.Branch, e *skerryv1.Execution) (bool, error) {
	view := c.store.Read()
	issuer := issuerOf(view, e)
	for _, former := range view.BranchesOfWorkspace(b.GetWorkspace()) {
		if former.GetRunner() != issuer || former.GetCopy() || issuer == b.GetRunner() {
			continue
		}
		if kept, _ := c.hasResult(ctx, issuer, e); kept { // if the call fails, the current home gets the record
			return true, nil
		}
	}
	return c.hasResult(ctx, recordKeeper(view.Workspace(b.GetWorkspace())), e)
}

// hasResult is false for a runner that only holds the execution, because it has not received the result yet.
func (c *copies) hasResult(ctx context.Context, runner string, e *skerryv1.Execution) (bool, error) {
	record, err := readOn(ctx, c.links, orphan{id: e.GetId(), agent: e.GetAgent(), visited: runner})
	if connect.CodeOf(err) == connect.CodeNotFound {
		return false, nil
	}
	return skerryv1.Terminal(record.GetState()), err
}

// extentOf leaves out a log that a prune has removed from the workspace.
func (c *copies) extentOf(b *raftlogv1.Branch, e *skerryv1.Execution) extent {
	epoch := e.GetEpoch()
	if routing.IsStep(e.GetWorkspace()) { // a step does not record the workspace's epoch
		epoch = b.GetEpoch()
	}
	if prunedAt, pruned := c.logsPruned.Load(b.GetWorkspace()); pruned && epoch < prunedAt.(uint64) {
		return recordOnly
	}
	return recordAndLog
}

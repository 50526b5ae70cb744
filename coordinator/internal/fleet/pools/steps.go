package pools

import (
	"context"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// steps copies the records and logs of environment changes from visited runners to the homes. No home holds a step, so the
// leader learns of it from the report of its end. What a former leader had not copied follows before the visit's copy is erased.
type steps struct {
	store statestore.Store
	links links.Directory
	queue *queue
	jobs  *jobs

	// ended has the steps that wait for their copy, by id. mu guards it.
	ended map[string]endedStep
}

type endedStep struct{ runner, workspace string }

// StepEnded notes an execution that a runner has reported as part of other work.
func (m *Manager) StepEnded(runner, agent, id string) {
	if ws := visitorOf(m.store.Read(), agent, runner); ws != nil {
		m.mu.update(func() { m.steps.ended[id] = endedStep{runner: runner, workspace: ws.GetId()} })
	}
}

// visitorOf returns the agent's workspace that is visiting a runner or has just left it, or nil.
func visitorOf(view state.Reader, agent, runner string) *raftlogv1.Workspace {
	if ws := view.WorkspaceOf(agent, runner); ws != nil && ws.GetVisitHome() == "" {
		return nil
	}
	for _, ws := range view.WorkspacesOfAgent(agent) {
		if state.HomeOf(ws) != runner && (ws.GetRunner() == runner || copyOn(view, ws, runner) != nil) {
			return ws
		}
	}
	return nil
}

// round reports whether any step waits for its copy. It needs mu.
func (s *steps) round(ctx context.Context, view state.Reader) bool {
	for id, step := range s.ended {
		ws, from := view.Workspace(step.workspace), s.links.Get(step.runner)
		switch {
		case ws == nil || view.Runner(step.runner) == nil || state.HomeOf(ws) == step.runner:
			delete(s.ended, id)
		case from != nil && s.links.Get(state.HomeOf(ws)) != nil:
			s.jobs.start(ctx, "step "+id, func() error {
				err := s.copyIfStep(ctx, from, ws, id)
				if err == nil {
					s.queue.mu.update(func() { delete(s.ended, id) })
				}
				return err
			})
		}
	}
	return len(s.ended) > 0
}

// copyIfStep leaves out a gang's rank and an instance's lease, whose ends are reported like those of steps.
func (s *steps) copyIfStep(ctx context.Context, from *links.Link, ws *raftlogv1.Workspace, id string) error {
	res, err := from.Control.FindExecution(ctx, connect.NewRequest(&skerryv1.FindExecutionRequest{ExecutionId: id}))
	if connect.CodeOf(err) == connect.CodeNotFound {
		return nil
	}
	if err != nil || !routing.IsStep(res.Msg.GetWorkspace()) {
		return err
	}
	return s.copyHome(ctx, from, ws, id, recordAndLog)
}

// copyHome copies a finished execution to the runner that keeps a workspace's records.
func (s *steps) copyHome(ctx context.Context, from *links.Link, ws *raftlogv1.Workspace, id string, what extent) error {
	home := s.links.Get(recordKeeper(ws))
	if home == nil {
		return rpcerr.Unreachable(recordKeeper(ws))
	}
	unlock, err := s.queue.copying.Lock(ctx, id)
	if err != nil {
		return err
	}
	defer unlock()
	err = copyExtent(ctx, from, home, ws.GetAgent(), id, what)
	if connect.CodeOf(err) == connect.CodeNotFound { // a deletion has erased it
		return nil
	}
	return err
}

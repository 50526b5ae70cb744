package reclaim

import (
	"context"
	"errors"
	"slices"

	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// work is what a cancellation ends on one runner.
type work struct {
	// agents lose all of their work there.
	agents []string
	parts  []visitPart
}

// visitPart is one side of an agent's work on a visited runner, for a token that allows either that runner or the home.
type visitPart struct {
	visitor *raftlogv1.Workspace
	// ofVisitor selects the visitor's executions. Otherwise the part is the agent's instances and their commands.
	ofVisitor bool
}

func (s *Stopper) workByRunner(agents []string, allows func(runner string) bool) map[string]work {
	byRunner, view := map[string]work{}, s.Store.Read()
	for _, agent := range agents {
		runners := s.Links.Hosts(agent)
		for _, ws := range view.WorkspacesOfAgent(agent) {
			runners = append(runners, ws.GetRunner())
		}
		for _, runner := range slices.Compact(slices.Sorted(slices.Values(runners))) {
			w, ws := byRunner[runner], view.WorkspaceOf(agent, runner)
			switch {
			case view.Runner(runner) == nil:
				continue
			case ws != nil && allows(state.HomeOf(ws)) != allows(runner):
				w.parts = append(w.parts, visitPart{visitor: ws, ofVisitor: !allows(runner)})
			case allows(runner):
				w.agents = append(w.agents, agent)
			default:
				continue
			}
			byRunner[runner] = w
		}
	}
	return byRunner
}

func (w work) stop(ctx context.Context, l *links.Link, queuedOnly bool, reason string) (cancelled uint32, err error) {
	if len(w.agents) > 0 {
		cancelled, err = stopOn(ctx, l, &skerryv1.StopAgentsRequest{Agents: w.agents, QueuedOnly: queuedOnly, Reason: reason})
	}
	for _, part := range w.parts {
		n, partErr := part.stop(ctx, l, queuedOnly, reason)
		cancelled += n
		err = errors.Join(err, partErr)
	}
	return cancelled, err
}

// stop ends each execution separately, because a runner's StopAgents cannot spare any.
func (p visitPart) stop(ctx context.Context, l *links.Link, queuedOnly bool, reason string) (uint32, error) {
	ctx, cancel := context.WithTimeout(ctx, links.AskTimeout)
	defer cancel()
	at := routing.Target{Link: l, Workspace: &raftlogv1.Workspace{Agent: p.visitor.GetAgent(), Runner: l.Name}}
	// The queued ones are first, or the end of a running one would start them.
	queued, err := p.cancel(ctx, at, skerryv1.StateQueued, reason)
	if err != nil || queuedOnly {
		return queued, err
	}
	running, err := p.cancel(ctx, at, skerryv1.StateRunning, reason)
	if err != nil || p.ofVisitor || !l.KnowsInstances() {
		return queued + running, err
	}
	instances, err := stopInstances(ctx, at, reason)
	return queued + running + instances, err
}

// cancel ends the part's executions in one state, newest first.
func (p visitPart) cancel(ctx context.Context, at routing.Target, inState, reason string) (cancelled uint32, _ error) {
	for list := (&skerryv1.ListExecutionsRequest{State: inState}); ; {
		page, err := routing.Forward(ctx, at, list, at.Link.Executions.ListExecutions, routing.Reads)
		if err != nil {
			return cancelled, err
		}
		for _, e := range page.Msg.GetExecutions() {
			if ofVisitor := e.GetWorkspace() == p.visitor.GetId() || routing.IsStep(e.GetWorkspace()); ofVisitor != p.ofVisitor {
				continue
			}
			req := &skerryv1.CancelExecutionRequest{ExecutionId: e.GetId(), Reason: reason, WaitMs: new(uint32(0))}
			if _, err := routing.Forward(ctx, at, req, at.Link.Executions.CancelExecution, routing.Repeatable); err != nil {
				return cancelled, err
			}
			cancelled++
		}
		list.PageToken = page.Msg.GetNextPageToken()
		if list.GetPageToken() == "" {
			return cancelled, nil
		}
	}
}

func stopInstances(ctx context.Context, at routing.Target, reason string) (stopped uint32, _ error) {
	for list := (&skerryv1.ListInstancesRequest{}); ; {
		page, err := routing.Forward(ctx, at, list, at.Link.Instances.ListInstances, routing.Reads)
		if err != nil {
			return stopped, err
		}
		for _, i := range page.Msg.GetInstances() {
			if i.GetState() == skerryv1.InstanceStopped || i.GetState() == skerryv1.InstanceFailed {
				continue
			}
			req := &skerryv1.StopInstanceRequest{InstanceId: i.GetId(), Reason: reason}
			if _, err := routing.Forward(ctx, at, req, at.Link.Instances.StopInstance, routing.Repeatable); err != nil {
				return stopped, err
			}
			stopped++
		}
		list.PageToken = page.Msg.GetNextPageToken()
		if list.GetPageToken() == "" {
			return stopped, nil
		}
	}
}

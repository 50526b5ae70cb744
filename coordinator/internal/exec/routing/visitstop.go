package routing

import (
	"context"

	"skerry.internal/coordinator/internal/fleet/links"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// visitPart selects the executions of a visiting workspace, or its agent's other ones on the visited runner.
type visitPart struct {
	visitor   *raftlogv1.Workspace
	ofVisitor bool
}

// StopOnVisited cancels one side of an agent's work on the runner that its workspace visits, and returns how much it has ended.
// With ofVisitor, that is the workspace's executions. Otherwise it is the agent's instances and their commands.
// It ends each separately, because a runner's StopAgents cannot spare any.
func StopOnVisited(ctx context.Context, l *links.Link, visitor *raftlogv1.Workspace, ofVisitor, queuedOnly bool, reason string) (uint32, error) {
	p := visitPart{visitor: visitor, ofVisitor: ofVisitor}
	ctx, cancel := context.WithTimeout(ctx, links.AskTimeout)
	defer cancel()
	at := Target{Link: l, Workspace: &raftlogv1.Workspace{Agent: p.visitor.GetAgent(), Runner: l.Name}}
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
func (p visitPart) cancel(ctx context.Context, at Target, inState, reason string) (cancelled uint32, _ error) {
	for list := (&skerryv1.ListExecutionsRequest{State: inState}); ; {
		page, err := Forward(ctx, at, list, at.Link.Executions.ListExecutions, Reads)
		if err != nil {
			return cancelled, err
		}
		for _, e := range page.Msg.GetExecutions() {
			if ofVisitor := e.GetWorkspace() == p.visitor.GetId() || IsStep(e.GetWorkspace()); ofVisitor != p.ofVisitor {
				continue
			}
			req := &skerryv1.CancelExecutionRequest{ExecutionId: e.GetId(), Reason: reason, WaitMs: new(uint32(0))}
			if _, err := Forward(ctx, at, req, at.Link.Executions.CancelExecution, Repeatable); err != nil {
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

func stopInstances(ctx context.Context, at Target, reason string) (stopped uint32, _ error) {
	for list := (&skerryv1.ListInstancesRequest{}); ; {
		page, err := Forward(ctx, at, list, at.Link.Instances.ListInstances, Reads)
		if err != nil {
			return stopped, err
		}
		for _, i := range page.Msg.GetInstances() {
			if i.GetState() == skerryv1.InstanceStopped || i.GetState() == skerryv1.InstanceFailed {
				continue
			}
			req := &skerryv1.StopInstanceRequest{InstanceId: i.GetId(), Reason: reason}
			if _, err := Forward(ctx, at, req, at.Link.Instances.StopInstance, Repeatable); err != nil {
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

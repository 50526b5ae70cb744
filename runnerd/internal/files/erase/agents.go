package erase

import (
	"context"
	"time"

	"connectrpc.com/connect"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// idlePoll is short enough to see the pause between an agent's commands.
const idlePoll = 10 * time.Millisecond

// StopAgents implements ReclaimControlService.
func (e Eraser) StopAgents(_ context.Context, req *connect.Request[skerryv1.StopAgentsRequest]) (*connect.Response[skerryv1.StopAgentsResponse], error) {
	n := e.Mover.Engine.CancelAgents(req.Msg.GetAgents(), req.Msg.GetQueuedOnly(), req.Msg.GetReason())
	return connect.NewResponse(&skerryv1.StopAgentsResponse{Cancelled: uint32(n)}), nil
}

// AwaitAgentIdle implements ReclaimControlService.
func (e Eraser) AwaitAgentIdle(ctx context.Context, req *connect.Request[skerryv1.AwaitAgentIdleRequest]) (*connect.Response[skerryv1.AwaitAgentIdleResponse], error) {
	until := time.Now().Add(time.Duration(req.Msg.GetWaitMs()) * time.Millisecond)
	for {
		age, busy := e.Mover.Engine.Oldest(req.Msg.GetAgent())
		holder := ""
		if id := req.Msg.GetWorkspace(); id != "" {
			holder, busy = e.writers(id)
		}
		if envs := e.Mover.Environments; !busy && envs != nil {
			var err error
			if busy, err = envs.Changing(ctx, req.Msg.GetAgent()); err != nil {
				return nil, err
			}
		}
		changed := req.Msg.KnownHolder != nil && req.Msg.GetKnownHolder() != holder
		if !busy || changed || !time.Now().Before(until) {
			return connect.NewResponse(&skerryv1.AwaitAgentIdleResponse{Idle: !busy, OldestMs: uint64(age.Milliseconds()), Holder: holder}), nil
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(idlePoll):
		}
	}
}

// writers returns a workspace's last unfinished execution that is not concurrent, and whether it has any unfinished one.
func (e Eraser) writers(workspace string) (holder string, busy bool) {
	for _, x := range e.Mover.Engine.Runtime.Executions.All() {
		if x.Workspace == nil || x.Workspace.ID != workspace {
			continue
		}
		busy = true
		if !x.Launch.Concurrent {
			holder = max(holder, x.ID)
		}
	}
	return holder, busy
}

package replication

import (
	"context"
	"time"

	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/internal/base/pause"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

// lastCalls is how long a forced move waits for calls in flight.
const lastCalls = time.Second

// MoveIdle hands over a workspace that has no work, and holds its calls meanwhile. With
// force it does not insist, and the handover's fence stops what remains.
func (m *Migrator) MoveIdle(ctx context.Context, ws *raftlogv1.Workspace, to string, force bool) error {
	l := m.Mover.Links.Get(ws.GetRunner())
	if l == nil {
		return rpcerr.Unreachable(ws.GetRunner())
	}
	wait, cancel := context.WithTimeout(ctx, holdLimit)
	if force {
		cancel()
		wait, cancel = context.WithTimeout(ctx, lastCalls)
	}
	defer cancel()
	if !force {
		if now, err := askIdle(ctx, l, ws.GetAgent(), "", lastCalls); err != nil {
			return err
		} else if !now.GetIdle() || m.transferring(ws) {
			return inUse("unfinished executions or transfers")
		}
	}
	release := m.Gate.Hold(ws.GetId())
	if err := m.awaitQuiet(wait, l, ws); err != nil && !force {
		release()
		pause.For(ctx, lastCalls) // the agent gets time to work between two holds
		return inUse("calls in flight")
	}
	defer release()
	_, _, err := m.Mover.ReassignWorkspace(ctx, ws.GetId(), to, false)
	if err != nil && force && leftBehind(m.Mover.Store.Read().Workspace(ws.GetId())) != nil { // a pilot that ends hands over what it can
		_, _, err = m.Mover.ReassignWorkspace(ctx, ws.GetId(), to, true)
	}
	return err
}

// Recover continues the workspace of a vanished runner from its replica.
func (m *Migrator) Recover(ctx context.Context, ws *raftlogv1.Workspace, to string) error {
	_, _, err := m.Mover.ReassignWorkspace(ctx, ws.GetId(), to, true)
	return err
}

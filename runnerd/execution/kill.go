package execution

import (
	"context"
	"slices"
	"time"

	"skerry.internal/sandbox/supervisor"
)

// KillWorkspace cancels the executions of a workspace, and gives them no grace time.
func (e *Engine) KillWorkspace(workspace, reason string) {
	all := slices.DeleteFunc(e.live.all(), func(x *live) bool { return x.workspaceID() != workspace })
	// All are marked before any is stopped, or the next in the queue could start.
	for _, x := range all {
		x.requestCancel(reason)
	}
	for _, x := range all {
		x.kill(e.ctx, reason)
	}
}

// LimitGrace kills the cancelled executions that still run after a time, which is at least the
// default grace.
func (e *Engine) LimitGrace(limit time.Duration) {
	for _, x := range e.live.all() {
		reason, cancelled := x.cancelReason()
		if !cancelled {
			continue
		}
		e.wg.Go(func() {
			select {
			case <-time.After(max(limit, supervisor.DefaultGrace)):
				x.kill(e.ctx, reason)
			case <-x.done:
			case <-e.ctx.Done():
			}
		})
	}
}

// kill ends a running execution without a grace time.
func (x *live) kill(ctx context.Context, reason string) {
	if h := x.supervisor(); h != nil {
		x.requestCancel(reason)
		_ = supervisor.Instance{Handle: h}.Kill(ctx, reason) // the cancellation reports a failure
	}
}

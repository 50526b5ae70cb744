package execution

import (
	"time"

	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/linux/exitcause"
	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/runnerd/internal/exec/supervised"
	"skerry.internal/sandbox/supervisor"
)

// KillWorkspace cancels the executions of a workspace, and gives them no grace time.
func (e *Engine) KillWorkspace(workspace, reason string) {
	KillWriters(e, workspace, ending.HostDisk, reason)
}

// KillWriters is KillWorkspace with the cause for the verdicts.
func KillWriters(e *Engine, workspace string, cause exitcause.Cause, reason string) {
	all := e.live.Where(func(x *live.Execution) bool { return x.WorkspaceID() == workspace })
	live.StopEach(e.ctx, all, supervised.Stop{Cause: cause, Reason: reason, Kill: true})
}

// LimitGrace kills the cancelled executions that still run after a time, which is at least the
// default grace.
func (e *Engine) LimitGrace(limit time.Duration) {
	if !e.callers.Enter() {
		return
	}
	defer e.callers.Leave()
	for _, x := range e.live.All() {
		if _, cancelled := x.Process.StopRequest(); !cancelled {
			continue
		}
		e.wg.Go(func() {
			select {
			case <-time.After(max(limit, supervisor.DefaultGrace)):
				x.Process.Stop(e.ctx, supervised.Stop{Kill: true})
			case <-x.Done:
			case <-e.ctx.Done():
			}
		})
	}
}

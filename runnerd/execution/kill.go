package execution

import (
	"slices"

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
		h := x.supervisor()
		if h == nil {
			continue
		}
		if err := (supervisor.Instance{Handle: h}).Kill(e.ctx, reason); err != nil {
			e.log.Warn("kill not delivered", "execution", x.record.Id, "err", err)
		}
	}
}

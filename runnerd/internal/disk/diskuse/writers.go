package diskuse

import (
	"context"
	"slices"
	"time"

	"skerry.internal/internal/linux/exitcause"
	"skerry.internal/runnerd/execution"
	"skerry.internal/runnerd/workspace"
)

// Writers lists the workspaces, environments and layers that code is running in.
func (m Meter) Writers(ctx context.Context) (all []Writer) {
	const aboutToFill = "about to fill the runner's disk"
	m.Layers.Refresh(ctx, brakeReaction)
	layers := m.Layers.List()
	for _, l := range layers {
		if l.Live {
			all = append(all, Writer{ID: l.Instance, Agent: l.Agent, Bytes: l.Bytes, Entries: l.Entries, Measured: l.Measured,
				Kill: func(cause exitcause.Cause) { m.Layers.Kill(l.Instance, cause, "it was "+aboutToFill) }})
		}
	}
	for _, w := range slices.Concat(m.Workspaces.All(), m.Copies(), m.Revisions()) {
		if len(w.Running.IDs()) == 0 {
			continue
		}
		began, count := time.Now(), countWorkspace(w)
		all = append(all, Writer{ID: w.ID, Agent: w.Agent, Bytes: count.Bytes, Entries: count.Entries, Measured: began,
			Kill: func(cause exitcause.Cause) {
				m.killIn(w, cause, "the agent's commands were "+aboutToFill+"; delete files, or use another runner")
			}})
	}
	return all
}

// killIn ends the executions and instances that can write to a workspace.
func (m Meter) killIn(w *workspace.Workspace, cause exitcause.Cause, reason string) {
	execution.KillWriters(m.Engine, w.ID, cause, reason)
	for _, l := range m.Layers.List() {
		if l.Live && l.Workspace == w.ID {
			m.Layers.Kill(l.Instance, cause, reason)
		}
	}
}

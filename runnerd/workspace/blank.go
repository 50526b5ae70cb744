package workspace

import (
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/journal"
)

// blankID is no valid id, so no directory, head or record has it.
const blankID = "blank"

// Blank returns an empty workspace for one read by an agent that has none. The manager
// does not keep it, and it is neither in the journal nor on the disk. It must not be written.
func (m *Manager) Blank(agent string) *Workspace {
	return newWorkspace(m, journal.Workspace{ID: blankID, Agent: agent, State: skerryv1.WorkspaceReady}, blankID, -1)
}

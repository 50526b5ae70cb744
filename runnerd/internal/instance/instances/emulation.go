package instances

import (
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/instance/instancestate"
)

// CountEmulated notes how a command of an emulated instance has ended.
func (m *Manager) CountEmulated(id string, v *skerryv1.Verdict, main bool) {
	if x := m.get(id); x != nil {
		x.Note(instancestate.EmulatedCommandEnded{Verdict: v, Main: main})
	}
}

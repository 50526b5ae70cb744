package pools

import (
	"testing"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// A new leader asks each pilot whether it has its executions, and plans meanwhile.
func TestAnExecutionKeepsItsSlotWhileItsPilotIsAsked(t *testing.T) {
	for pilot, wantsRoom := range map[string]bool{"p": false, "": true} {
		m := &machine{size: amount{slots: 1}}
		s := &poolRound{machines: map[string]*machine{"p": m}, lines: map[string]*line{"w": {}}}
		s.add(t.Context(), &entry{Held: &skerryv1.Held{Workspace: "w"}, phase: changing, pilot: pilot})
		if got := m.hasRoom(need{Held: &skerryv1.Held{}}); got != wantsRoom {
			t.Errorf("beside an execution of pilot %q, hasRoom = %t", pilot, got)
		}
	}
}

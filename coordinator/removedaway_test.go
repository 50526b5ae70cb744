package coordinator

import (
	"errors"
	"testing"

	"skerry.internal/internal/testkit/waittest"
)

// One that was cut off when it was removed has no word of it in its log: it asked
// for votes for ever, and did not stop.
//
//skerry:test slow
func TestRemovedWhileCutOffStops(t *testing.T) {
	virtual(t, func(t *testing.T) {
		f := startFleet(t, 3)
		gone := f.followers()[0]
		f.isolate(gone.name)
		waittest.Until(f.t, "its absence is noticed", func() bool { _, id := gone.node.Raft.LeaderWithID(); return id == "" })
		if err := f.remove(gone.name); err != nil {
			t.Fatal(err)
		}
		f.heal()
		waittest.Until(f.t, "the removed one stops", func() bool {
			select {
			case <-gone.node.Removed:
				return true
			default:
				return false
			}
		})
		gone.end()
		if !errors.Is(gone.ended, ErrRemoved) {
			t.Errorf("the removed one ended with %v", gone.ended)
		}
	})
}

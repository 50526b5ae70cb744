package consensus

import "errors"

// ErrRemoved is documented in package coordinator.
var ErrRemoved = errors.New("this coordinator was removed from the cluster; to let it join again, empty data_dir and give it a new join token")

// ErrDiverged is documented in package coordinator.
var ErrDiverged = errors.New("this coordinator's state is not the cluster's: it has that of a restore which was cut off; move data_dir away, run skerry cluster remove for this name, and join again with a new token (docs/operations.md)")

// ErrRestoreCut is documented in package coordinator.
var ErrRestoreCut = errors.New("a restore was cut off before the other coordinators had it; start this coordinator again: it finds out whether they took it")

// EndFor stops the coordinator with an error.
func (n *Node) EndFor(reason error) {
	n.gone.Do(func() {
		n.logger.Error("this coordinator stops", "name", n.ID, "error", reason)
		n.GoneFor = reason
		close(n.Removed)
	})
}

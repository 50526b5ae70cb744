package consensus

import "errors"

// ErrRemoved is documented in package coordinator.
var ErrRemoved = errors.New("this coordinator was removed from the cluster; to let it join again, empty data_dir and give it a new join token")

// ErrDiverged is documented in package coordinator.
var ErrDiverged = errors.New("this coordinator's state differs from the cluster's after an interrupted restore; move data_dir away, run skerry cluster remove for this name, and join again with a new token")

// ErrRestoreCut is documented in package coordinator.
var ErrRestoreCut = errors.New("a restore was interrupted before the other coordinators confirmed it; restart this coordinator to find out whether it took effect")

// EndFor stops the coordinator with an error.
func (n *Node) EndFor(reason error) {
	n.gone.Do(func() {
		n.logger.Error("this coordinator stops", "name", n.ID, "error", reason)
		n.GoneFor = reason
		close(n.Removed)
	})
}

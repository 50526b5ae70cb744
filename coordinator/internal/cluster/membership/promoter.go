package membership

import (
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"skerry.internal/coordinator/internal/cluster/consensus"
)

// Promoter is Raft as autopilot sees it. Autopilot decides by what it knew a
// moment ago, and Raft's AddVoter adds whom it does not know: a coordinator that
// was removed meanwhile would be a voter again, for ever away.
type Promoter struct {
	*raft.Raft
	Node   *consensus.Node
	Tenure context.Context //nolint:containedctx // Raft's methods take none
}

// AddVoter gives a vote to a coordinator that is in the configuration. It waits
// for the change under the lock that removals hold, too.
func (p Promoter) AddVoter(id raft.ServerID, address raft.ServerAddress, _ uint64, timeout time.Duration) raft.IndexFuture {
	unlock, err := p.Node.Membership.Lock(p.Tenure, "")
	if err != nil {
		return failedFuture{err}
	}
	defer unlock()
	current := p.GetConfiguration()
	if err := current.Error(); err != nil {
		return failedFuture{err}
	}
	for _, s := range current.Configuration().Servers {
		if s.ID == id && s.Address == address {
			added := p.Raft.AddVoter(id, address, 0, timeout)
			if err := p.Node.Wait(p.Tenure, added); err != nil {
				return failedFuture{err}
			}
			return added
		}
	}
	return failedFuture{fmt.Errorf("promote %s: it is no longer a member at %s", id, address)}
}

// failedFuture is a change that was not made, or not seen to be.
type failedFuture struct{ err error }

// Error implements raft.Future.
func (f failedFuture) Error() error { return f.err }

// Index implements raft.IndexFuture.
func (failedFuture) Index() uint64 { return 0 }

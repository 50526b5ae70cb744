package consensus

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// The Raft library reads a follower's record without its lock after a reply from
// that follower, and rewrites the record when the follower's address changes
// (updateLastAppended and handleStaleTerm, up to 1.8.0). A replyGate keeps the two apart.
type replyGate struct {
	// change is held while the record is rewritten. Replies wait for it.
	// It is no mutex, because it is held across timers, which would stop a virtual clock.
	change chan struct{}
	// reading is true from such a reply until the same goroutine's next request.
	reading atomic.Bool
}

// replyGates has a gate for each follower.
type replyGates struct{ byID sync.Map }

func (g *replyGates) of(id raft.ServerID) *replyGate {
	gate, found := g.byID.Load(id)
	if !found {
		gate, _ = g.byID.LoadOrStore(id, &replyGate{change: make(chan struct{}, 1)})
	}
	return gate.(*replyGate) //nolint:forcetypeassert // stored above
}

func (g *replyGate) lock() (unlock func()) {
	g.change <- struct{}{}
	return func() { <-g.change }
}

// pass sends a request and holds its reply during a change of address.
func (g *replyGate) pass(req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse, send func() error) error {
	if heartbeat := req.PrevLogEntry == 0 && req.LeaderCommitIndex == 0 && len(req.Entries) == 0; heartbeat {
		return send()
	}
	g.reading.Store(false)
	if err := send(); err != nil {
		return err
	}
	if resp.Term > req.Term || resp.Success && len(req.Entries) > 0 {
		defer g.lock()()
		g.reading.Store(true)
	}
	return nil
}

// SetAddress gives a member its address in Raft's configuration. A member that
// is not there yet is added without a vote.
func (n *Node) SetAddress(ctx context.Context, id raft.ServerID, address raft.ServerAddress, timeout time.Duration) raft.Future {
	if _, found := n.Server(id); !found {
		return n.Raft.AddNonvoter(id, address, 0, timeout)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	gate := n.gates.of(id)
	defer gate.lock()()
	// A leader sends the next request within twice its commit timeout.
	for gate.reading.Load() && ctx.Err() == nil && n.Raft.State() == raft.Leader {
		time.Sleep(time.Millisecond)
	}
	// For a member that has a vote, this changes only the address.
	change := n.Raft.AddNonvoter(id, address, 0, timeout)
	// Raft answers this after it has rewritten the record, and needs only heartbeats
	// for it. The commit may need the replies that wait. change reports any failure.
	_ = n.Wait(ctx, n.Raft.VerifyLeader())
	return change
}

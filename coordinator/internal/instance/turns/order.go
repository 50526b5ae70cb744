package turns

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/instance/startqueue"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/base/pause"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

const (
	copyEvery, copyTimeout = time.Second, 5 * time.Second
	// orderLife is how long a copy is used without word from a leader.
	orderLife = 5 * time.Minute
)

// order is a copy of a leader's queue.
type order struct {
	revision        uint64
	agents          []*skerryv1.AgentTickets
	read, confirmed time.Time
}

// firstRevision differs between tenures, and leaves room to count.
func firstRevision() uint64 { return rand.Uint64()>>1 + 1 } //nolint:gosec // no secret

// expect accepts a nil order.
func (o *order) expect(q *startqueue.Queue, view state.Reader) {
	if o == nil || time.Since(o.confirmed) > orderLife {
		return
	}
	for _, a := range o.agents {
		for i, id := range a.GetTickets()[:min(len(a.GetTickets()), len(a.GetWaitedUs()))] {
			waited := time.Duration(min(a.GetWaitedUs()[i], uint64(maxWaited.Microseconds()))) * time.Microsecond
			q.Expect(startOf(view, a.GetAgent(), id), o.read.Add(-waited), placeLife)
		}
	}
}

// list returns no agents if the revision is known.
func (t *tenure) list(known uint64) (revision uint64, agents []*skerryv1.AgentTickets) {
	t.step(func(q *startqueue.Queue) {
		if revision = t.revision + q.Revision(); revision == known {
			return
		}
		now := time.Now()
		for _, tickets := range q.Order() {
			a := &skerryv1.AgentTickets{Agent: tickets[0].Agent}
			for _, ticket := range slices.DeleteFunc(tickets, func(t *startqueue.Ticket) bool { return t.ID == 0 }) {
				a.Tickets, a.WaitedUs = append(a.Tickets, ticket.ID), append(a.WaitedUs, uint64(max(now.Sub(ticket.Since).Microseconds(), 0)))
			}
			agents = append(agents, a)
		}
	})
	return revision, agents
}

// Copier keeps a follower's copy of the order, and serves the leader's.
type Copier struct {
	Turns *Turns
	// Leads reports whether this coordinator does, and Leader returns the endpoint of the one that does, or "".
	Leads  func() bool
	Leader func() string
	Peers  connect.HTTPClient
}

// ReadStartOrder implements MemberQueueServiceHandler. A follower's revision is 0.
func (c Copier) ReadStartOrder(_ context.Context, req *connect.Request[skerryv1.ReadStartOrderRequest]) (*connect.Response[skerryv1.ReadStartOrderResponse], error) {
	res := &skerryv1.ReadStartOrderResponse{}
	if own := c.Turns.tenure.Load(); c.Leads() {
		res.Revision, res.Agents = own.list(req.Msg.GetRevision())
	}
	return connect.NewResponse(res), nil
}

// Run is a task of every coordinator.
func (c Copier) Run(ctx context.Context) {
	for pause.For(ctx, copyEvery) {
		if endpoint := c.Leader(); endpoint != "" && !c.Leads() {
			c.copyFrom(ctx, skerryv1connect.NewMemberQueueServiceClient(c.Peers, endpoint))
		}
	}
}

// copyFrom keeps the last copy after a failure.
func (c Copier) copyFrom(ctx context.Context, leader skerryv1connect.MemberQueueServiceClient) {
	ctx, cancel := context.WithTimeout(ctx, copyTimeout)
	defer cancel()
	var next order
	if last := c.Turns.order.Load(); last != nil {
		next = *last
	}
	res, err := leader.ReadStartOrder(ctx, connect.NewRequest(&skerryv1.ReadStartOrderRequest{Revision: next.revision}))
	if err != nil || res.Msg.GetRevision() == 0 {
		return
	}
	if next.confirmed = time.Now(); res.Msg.GetRevision() != next.revision {
		next.revision, next.agents, next.read = res.Msg.GetRevision(), res.Msg.GetAgents(), next.confirmed
	}
	c.Turns.order.Store(&next)
}

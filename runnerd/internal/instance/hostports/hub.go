package hostports

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"os"
	"sync"
	"time"

	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/api/tunnel"
	"skerry.internal/internal/format/decodelimit"
	"skerry.internal/internal/linux/outage"
	"skerry.internal/sandbox/supervisor"
)

// afterRun is how long the data that an instance has sent can still reach its client.
const afterRun = 5 * time.Second

// Supervisor is supervisor.HostPorts.
type Supervisor interface {
	Listen(context.Context, netip.AddrPort) (*os.File, error)
	Close(context.Context, netip.AddrPort) error
	List(context.Context) ([]netip.AddrPort, error)
	Knocks(context.Context) (*os.File, error)
	Attend(context.Context) (*outage.Presence, []outage.Request, error)
	AddName(context.Context) error
}

// Run describes an instance whose sandbox has started.
type Run struct {
	ID, Agent, Family string
	Supervisor        Supervisor
	// Ports are open until a client claims or closes them. With Adopted, so are those that an earlier daemon has opened.
	Ports   []uint32
	Adopted bool
	// Fail records a fault that has affected the instance since a time.
	Fail func(cause, detail string, since time.Time)
	// BrokeIdle records that a connection, which began at a time, broke while it was idle.
	BrokeIdle func(since time.Time)
}

// Hub has a runner's host ports. It is safe for concurrent use.
type Hub struct {
	ctx context.Context //nolint:containedctx // the daemon's lifetime
	log *slog.Logger
	// connections and listeners count the sockets of all instances, by family.
	connections, listeners *decodelimit.Budget

	mu        sync.Mutex
	instances map[string]*instance
	tunnels   map[Client]*Tunnel
	// changed is closed and replaced when a claim or a tunnel has changed.
	changed chan struct{}
}

type instance struct {
	id, agent string
	// busy is held while the listeners are brought in line with the claims.
	busy sync.Mutex
	// Hub.mu guards these. run is nil unless it runs.
	claims map[uint16]claim
	run    *run
}

// New returns a Hub that leaves the instances to their supervisors when ctx ends.
func New(ctx context.Context, log *slog.Logger) *Hub {
	return &Hub{ctx: ctx, log: log, instances: map[string]*instance{}, tunnels: map[Client]*Tunnel{}, changed: make(chan struct{}),
		connections: decodelimit.NewSharedBudget(decodelimit.Descriptors(4, runnerConnections)),
		listeners:   decodelimit.NewSharedBudget(decodelimit.Descriptors(8, runnerListeners))}
}

// change runs f under the lock, and wakes what waits for a client.
func (h *Hub) change(f func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	f()
	close(h.changed)
	h.changed = make(chan struct{})
}

func (h *Hub) instance(id, agent string) *instance {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.instances[id] == nil {
		h.instances[id] = &instance{id: id, agent: agent, claims: map[uint16]claim{}}
	}
	return h.instances[id]
}

// running returns nil unless the instance runs.
func (h *Hub) running(id string) *run {
	h.mu.Lock()
	defer h.mu.Unlock()
	if x := h.instances[id]; x != nil {
		return x.run
	}
	return nil
}

// Begin opens the ports of a run. It marks the instance if it cannot.
func (h *Hub) Begin(r Run) {
	x := h.instance(r.ID, r.Agent)
	x.busy.Lock()
	defer x.busy.Unlock()
	open := r.unclaimed(h.ctx)
	h.mu.Lock()
	for port, c := range open {
		if _, claimed := x.claims[port]; !claimed {
			x.claims[port] = c
		}
	}
	x.run = newRun(h, x, r)
	h.mu.Unlock()
	switch err := h.reconcile(x); {
	case errors.Is(err, decodelimit.ErrBusy):
		r.Fail(ending.NoCapacity, "some of its host ports are closed, because the runner has no more for this agent's family", time.Now())
	case err != nil && h.ctx.Err() == nil && !errors.Is(err, supervisor.ErrNotRunning):
		h.log.Error("host ports not opened", "instance", r.ID, "err", err)
		r.Fail(ending.RunnerError, "the runner could not open its host ports; the runner's log has the cause", time.Now())
	}
}

func (r Run) unclaimed(ctx context.Context) map[uint16]claim {
	open := map[uint16]claim{}
	for _, port := range r.Ports {
		open[uint16(port)] = claim{}
	}
	if r.Adopted {
		listeners, _ := r.Supervisor.List(ctx) // an older supervisor has none
		for _, at := range listeners {
			open[at.Port()] = claim{loopback: open[at.Port()].loopback || at.Addr().IsLoopback()}
		}
	}
	return open
}

// Settle records the connections of an instance whose programs have stopped waiting for a client.
func (h *Hub) Settle(id string) {
	if r := h.running(id); r != nil {
		r.settle()
	}
}

// End follows the end of an instance's sandbox. It waits for the faults that are being recorded, and drops later ones.
func (h *Hub) End(id string) {
	r := h.running(id)
	if r == nil {
		return
	}
	r.failures.Close()
	time.AfterFunc(afterRun, r.cancel)
	h.mu.Lock()
	defer h.mu.Unlock()
	r.x.run = nil
}

// Forget follows the deletion of an instance.
func (h *Hub) Forget(id string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	x := h.instances[id]
	delete(h.instances, id)
	if x == nil {
		return
	}
	for t := range h.tunnelsOf(x) {
		time.AfterFunc(afterRun, func() { t.Send(&tunnel.Frame{InstanceId: id, Notice: tunnel.Gone}) })
	}
}

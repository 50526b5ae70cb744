package hostports

import (
	"context"
	"crypto/rand"
	"errors"

	"connectrpc.com/connect"

	"skerry.internal/internal/api/action"
	"skerry.internal/internal/api/tunnel"
	"skerry.internal/proto/problem"
)

// errLeft ends the tunnel of a client that has closed its ports.
var errLeft = errors.New("the client has left")

// Tunnel is the runner's side of a client's tunnel.
type Tunnel struct {
	*tunnel.Mux
	ID string
	// Ready is closed when it has both directions.
	Ready chan struct{}

	h      *Hub
	client Client
	joined bool
}

// Open replaces a client's tunnel. The caller calls End.
func (h *Hub) Open(c Client) (*Tunnel, error) {
	if err := c.check(); err != nil {
		return nil, err
	}
	t := &Tunnel{Mux: tunnel.New(h.ctx), ID: rand.Text(), Ready: make(chan struct{}), h: h, client: c}
	h.change(func() {
		if earlier := h.tunnels[c]; earlier != nil {
			earlier.Close(errors.New("the client has opened another tunnel"))
		}
		h.tunnels[c] = t
	})
	return t, nil
}

// Join gives a tunnel its second direction. The caller calls End.
func (h *Hub) Join(agent, id string) (found *Tunnel, _ error) {
	h.change(func() {
		for _, t := range h.tunnels {
			if t.ID == id && t.client.Agent == agent && !t.joined {
				found, t.joined = t, true
				close(t.Ready)
			}
		}
	})
	if found == nil {
		return nil, problem.Missing("tunnelId", "no tunnel with this id waits for its second direction").
			Suggest("open one with %s", action.OpenHostTunnel)
	}
	return found, nil
}

// Leave closes the client's ports, and ends the tunnel without a fault.
func (t *Tunnel) Leave() {
	t.h.release(t.client)
	t.End(errLeft)
}

// End can be called again. The first cause stands.
func (t *Tunnel) End(cause error) {
	t.h.change(func() {
		t.Close(cause)
		if t.h.tunnels[t.client] == t {
			delete(t.h.tunnels, t.client)
		}
	})
}

// Err is the result of the calls of a tunnel that has ended.
func (t *Tunnel) Err() error {
	cause := context.Cause(t.Context())
	if p, ok := errors.AsType[*problem.Error](cause); ok {
		own := *p // both calls return it
		return &own
	}
	switch {
	case errors.Is(cause, errLeft):
		return nil
	case t.h.ctx.Err() != nil:
		return shuttingDown()
	}
	return problem.New(connect.CodeAborted, problem.PortClosed, "open another tunnel", "the tunnel broke: %v", cause).Retry()
}

func shuttingDown() error {
	return problem.New(connect.CodeUnavailable, problem.ShuttingDown, "repeat the call", "the runner is shutting down").Retry()
}

// tunnelOf returns nil unless a claim's client has a tunnel that works. It needs mu.
func (h *Hub) tunnelOf(x *instance, c claim) *Tunnel {
	if t := h.tunnels[Client{x.agent, c.client}]; t != nil && t.joined && t.Context().Err() == nil {
		return t
	}
	return nil
}

// tunnelsOf needs mu.
func (h *Hub) tunnelsOf(x *instance) map[*Tunnel]bool {
	all := map[*Tunnel]bool{}
	for _, c := range x.claims {
		if t := h.tunnelOf(x, c); t != nil {
			all[t] = true
		}
	}
	return all
}

// route returns the tunnel for a port, or nil and a channel for the next change. Both are nil if the port is closed.
func (h *Hub) route(x *instance, port uint16) (*Tunnel, <-chan struct{}) {
	h.mu.Lock()
	defer h.mu.Unlock()
	c, open := x.claims[port]
	if !open {
		return nil, nil
	}
	return h.tunnelOf(x, c), h.changed
}

// notify waits until the instance has a client, or ctx ends.
func (h *Hub) notify(ctx context.Context, x *instance, notice string, port uint16) {
	for {
		h.mu.Lock()
		tunnels, changed := h.tunnelsOf(x), h.changed
		h.mu.Unlock()
		for t := range tunnels {
			t.Send(&tunnel.Frame{InstanceId: x.id, Port: uint32(port), Notice: notice})
		}
		if len(tunnels) > 0 {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

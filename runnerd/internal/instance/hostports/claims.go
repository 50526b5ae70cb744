package hostports

import (
	"errors"
	"fmt"
	"maps"

	"connectrpc.com/connect"

	"skerry.internal/internal/api/tunnel"
	"skerry.internal/internal/format/decodelimit"
	"skerry.internal/proto/problem"
	"skerry.internal/sandbox/supervisor"
)

const maxClientID = 64

// Client identifies a program that serves host ports.
type Client struct{ Agent, ID string }

func (c Client) check() error {
	if c.ID == "" || len(c.ID) > maxClientID {
		return problem.Invalid("clientId", fmt.Sprintf("use random text of 1 to %d bytes", maxClientID), "is empty or too long")
	}
	return nil
}

// claim opens a port. client is "" until one has claimed it.
type claim struct {
	client   string
	loopback bool
}

// CheckPorts checks the ports of a spec or a claim.
func CheckPorts(field string, ports []uint32) error {
	if len(ports) > tunnel.MaxPorts {
		return tooManyPorts(field)
	}
	for _, port := range ports {
		if port == 0 || port > 65535 {
			return problem.Invalid(field, "use 1..65535", "%d is not a port", port)
		}
	}
	return nil
}

func tooManyPorts(field string) error {
	return problem.Limit(field, fmt.Sprintf("%d host ports of one instance", tunnel.MaxPorts), "use fewer")
}

// Claim replaces a client's ports, and returns where the instance reaches them. The instance must be of the
// client's agent. After an error, nothing has changed.
func (h *Hub) Claim(id string, c Client, ports []uint32, loopback bool) (addresses []string, err error) {
	if err := c.check(); err != nil {
		return nil, err
	}
	if err := CheckPorts("hostPorts", ports); err != nil {
		return nil, err
	}
	x := h.instance(id, c.Agent)
	x.busy.Lock()
	defer x.busy.Unlock()
	var before map[uint16]claim
	h.change(func() {
		before = x.claims
		x.claims, err = h.withClaim(x, claim{c.ID, loopback}, ports)
	})
	if err != nil {
		return nil, err
	}
	if err := h.reconcile(x); err != nil && !errors.Is(err, supervisor.ErrNotRunning) {
		h.change(func() { x.claims = before })
		_ = h.reconcile(x) // the first error says more
		return nil, h.explain(id, err)
	}
	return h.running(id).addresses(ports), nil
}

// withClaim returns the earlier claims with an error. It needs mu.
func (h *Hub) withClaim(x *instance, own claim, ports []uint32) (map[uint16]claim, error) {
	next := maps.Clone(x.claims)
	maps.DeleteFunc(next, func(_ uint16, c claim) bool { return c.client == own.client || c.client == "" && len(ports) == 0 })
	for _, port := range ports {
		if other := next[uint16(port)].client; other != own.client && h.tunnels[Client{x.agent, other}] != nil {
			e := problem.New(connect.CodeAlreadyExists, problem.AlreadyExists, "end that client, or use another port", "another client serves port %d to this instance", port)
			e.Field = "hostPorts"
			return x.claims, e
		}
		next[uint16(port)] = own
	}
	if len(next) > tunnel.MaxPorts {
		return x.claims, tooManyPorts("hostPorts")
	}
	return next, nil
}

func (h *Hub) explain(id string, err error) error {
	if h.ctx.Err() != nil {
		return shuttingDown()
	}
	if errors.Is(err, decodelimit.ErrBusy) {
		return problem.Limit("hostPorts", "the host ports that your family can have on this runner", "use fewer, or close those of other instances")
	}
	e := problem.New(connect.CodeFailedPrecondition, problem.Unsupported, "stop and resume the instance", "an older version of the runner has started the instance")
	if !errors.Is(err, supervisor.ErrFixedLink) {
		h.log.Warn("host ports not opened", "instance", id, "err", err)
		e.Message, e.Remedy = "the runner could not open them; its log has the cause", "use another runner, or ask the operator"
	}
	e.Field = "hostPorts"
	return e
}

// release closes all ports of a client.
func (h *Hub) release(c Client) {
	h.mu.Lock()
	var own []*instance
	for _, x := range h.instances {
		if x.agent == c.Agent && len(x.claims) > 0 {
			own = append(own, x)
		}
	}
	h.mu.Unlock()
	for _, x := range own {
		x.busy.Lock()
		h.change(func() { maps.DeleteFunc(x.claims, func(_ uint16, other claim) bool { return other.client == c.ID }) })
		_ = h.reconcile(x) // a listener without a claim resets its connections
		x.busy.Unlock()
	}
}

// reconcile needs x.busy.
func (h *Hub) reconcile(x *instance) error {
	h.mu.Lock()
	r, claims := x.run, maps.Clone(x.claims)
	h.mu.Unlock()
	if r == nil || len(claims)+len(r.listeners) == 0 {
		return nil
	}
	return r.listenFor(claims)
}

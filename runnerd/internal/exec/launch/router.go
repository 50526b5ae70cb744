package launch

import (
	"fmt"

	"skerry.internal/internal/linux/sandboxnet"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/execution"
	"skerry.internal/sandbox"
	"skerry.internal/sandbox/egress"
	"skerry.internal/sandbox/supervisor"
)

// routerHook gives a sandbox DNS and direct connections. It follows networkHook, which releases both.
func routerHook(c Config) hook {
	// open gives a member without a policy a session too, which answers its DNS queries. An instance
	// that has lost its policy still has the proxy.
	open := func(r *request) error {
		if !r.Direct && !r.Relinked {
			return nil
		}
		_, err := c.Gateway.OpenFor(r.id, noPolicy(), r.gatewayGroup()) // one that is open stays
		return err
	}
	return hook{
		apply: func(r *request, p *sandbox.Policy) error {
			if n, _, _ := r.network(); n.Policy != nil { // networkHook reports errors
				p.Link = n.Policy.Link()
			}
			p.Link.Routed = r.Direct
			return open(r)
		},
		resume: open,
	}
}

// memberHook gives a sandbox its instance's names and its place in a group.
func memberHook() hook {
	return hook{apply: func(r *request, p *sandbox.Policy) error {
		box := r.Instance.Sandbox
		p.Link.Member, p.Hostname, p.Hosts = box.Member, box.Hostname, box.Hosts
		p.Link.Names = box.Names
		return nil
	}}
}

// direct reports whether a sandbox has a router. Build steps and jobs name hosts, and have no policy that chooses.
func (l *Launcher) direct(launch execution.Launch, p plan) bool {
	return !launch.HostNetwork && (launch.Direct || p.namesHosts && l.ProxyOnly() == "")
}

// serveNetwork connects a supervisor to the daemon's services, for which it stands in during an outage.
func (l *Launcher) serveNetwork(id string, launch execution.Launch, h *supervisor.Handle) {
	p := l.planOf(id, launch)
	if p.sharesRouter {
		return
	}
	var peers func() []sandboxnet.Peer
	if l.direct(launch, p) {
		peers = p.peersOf(id)
	}
	l.cfg.Gateway.Serve(id, familyHandle{h, launch.Resources.Family}, peers)
	if in := launch.Instance; in != nil && in.Sandbox.Leases && l.cfg.Leases != nil {
		l.cfg.Leases.Attend(id, h)
	}
}

// familyHandle names the family that the gateway charges for a sandbox's connections.
type familyHandle struct {
	*supervisor.Handle
	family string
}

// Family is called by egress.Gateway.Serve.
func (h familyHandle) Family() string { return h.family }

func (p plan) peersOf(id string) func() []sandboxnet.Peer {
	return func() []sandboxnet.Peer {
		if p.peers == nil {
			return nil
		}
		return p.peers(id)
	}
}

// noPolicy allows nothing. Without Narrows, it would count as removed.
func noPolicy() *egress.Policy {
	return &egress.Policy{Name: skerryv1.NetworkNone, Narrows: &egress.Policy{}}
}

// ProxyOnly says why the host's sandboxes cannot have a router, or returns "".
func (l *Launcher) ProxyOnly() string {
	g, _ := l.cfg.Host.Report().Get(sandbox.NetworkDirect)
	if g.Available {
		return ""
	}
	return fmt.Sprintf("the runner's host cannot give a sandbox a network interface (%s); runnerd doctor shows how to fix that", g.Why)
}

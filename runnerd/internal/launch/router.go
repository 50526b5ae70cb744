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
	// open gives a member without a policy a session too, which answers its DNS queries.
	open := func(r *request) error {
		if !r.Direct {
			return nil
		}
		nothing := &egress.Policy{Name: skerryv1.NetworkNone, Narrows: &egress.Policy{}} // otherwise it counts as removed
		_, err := c.Gateway.OpenFor(r.id, nothing, r.gatewayGroup())                     // one that is open stays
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
		return nil
	}}
}

// direct reports whether a sandbox has a router. Build steps and jobs name hosts, and have no policy that chooses.
func (l *Launcher) direct(launch execution.Launch, p plan) bool {
	return !launch.HostNetwork && (launch.Direct || p.namesHosts && l.ProxyOnly() == "")
}

// serveRouter connects a supervisor's router to the gateway.
func (l *Launcher) serveRouter(id string, launch execution.Launch, h *supervisor.Handle) {
	p := l.planOf(id, launch)
	if !l.direct(launch, p) || p.sharesRouter {
		return
	}
	l.cfg.Gateway.ServeRouter(id, h.RouterSockets, func() []sandboxnet.Peer {
		if p.peers == nil {
			return nil
		}
		return p.peers(id)
	})
}

// ProxyOnly says why the host's sandboxes cannot have a router, or returns "".
func (l *Launcher) ProxyOnly() string {
	g, _ := l.cfg.Host.Report().Get(sandbox.NetworkDirect)
	if g.Available {
		return ""
	}
	return fmt.Sprintf("the runner's host cannot give a sandbox a network interface (%s); runnerd doctor shows how to fix that", g.Why)
}

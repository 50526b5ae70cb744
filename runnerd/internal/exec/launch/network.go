package launch

import (
	"slices"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/sandbox"
	"skerry.internal/sandbox/egress"
)

// Default limits on the traffic of one execution.
const (
	DefaultBytesDown = 64 << 30
	DefaultBytesUp   = 8 << 30
)

// Network is a network policy of the configuration.
type Network struct {
	// Policy is nil if Host is set.
	Policy  *egress.Policy
	Secrets []sandbox.Secret
	// Host gives the host's network. Ranks then use Interface; see FindLink.
	Host      bool
	Interface string
}

// networkHook opens the sandbox's socket to the gateway.
func networkHook(gateway *egress.Gateway) hook {
	return hook{
		apply: func(r *request, p *sandbox.Policy) error {
			if r.HostNetwork {
				n, err := r.hostPolicy()
				p.Network, p.Secrets = sandbox.NetworkHost, append(p.Secrets, n.Secrets...)
				return err
			}
			n, removed, err := r.network()
			if removed {
				return refuse("the network policy %q is no longer in the runner's configuration", r.Network)
			}
			if n.Policy != nil {
				p.Network, p.Secrets = sandbox.NetworkAllowlist, append(p.Secrets, n.Secrets...)
				p.Egress, err = gateway.OpenFor(r.id, n.Policy, r.gatewayGroup())
			}
			if n.Policy != nil && err == nil {
				p.Trust, err = gateway.Trust(r.id)
			}
			return err
		},
		resume: func(r *request) error {
			n, removed, err := r.network()
			if removed { // the gateway denies every request
				return gateway.Resume(r.id, r.Network, r.gatewayGroup())
			}
			if n.Policy != nil {
				_, err = gateway.OpenFor(r.id, n.Policy, r.gatewayGroup())
			}
			return err
		},
		release: gateway.Release,
		sweep:   func(func(string) bool) error { return gateway.Sweep() },
	}
}

// network returns what the sandbox may reach, which has no policy if that is nothing.
// removed means that it names a policy that the configuration no longer has.
func (r *request) network() (n Network, removed bool, err error) {
	if r.HostNetwork { // it does not use the gateway
		return n, false, nil
	}
	n, removed, err = r.plan.reach(r)
	if r.plan.bytePeriod > 0 && n.Policy != nil {
		n.Policy = new(*n.Policy)
		n.Policy.BytePeriod = r.plan.bytePeriod
	}
	if r.usesAnothersProxy() && n.Policy != nil {
		n.Policy = new(*n.Policy)
		n.Policy.Allow, n.Policy.AnyName = nil, false
	}
	return n, removed, err
}

// usesAnothersProxy is true for a sandbox on the network of an instance. Its own socket must allow
// nothing, or it would keep the access that the instance loses.
func (r *request) usesAnothersProxy() bool {
	in := r.Instance
	return in != nil && in.Sandbox != nil && (r.plan.sharesRouter || in.Sandbox.Join != "")
}

func reachByGrant(r *request) (Network, bool, error) {
	return Network{Policy: r.worker.Egress}, false, nil
}

func reachByHosts(hosts, site []string) func(*request) (Network, bool, error) {
	return func(*request) (Network, bool, error) {
		policy, err := namedHosts(hosts, site)
		return Network{Policy: policy}, false, err
	}
}

func reachByPolicy(r *request) (n Network, removed bool, _ error) {
	switch {
	case r.Network == "" || r.Network == skerryv1.NetworkNone:
	case r.NetworkFilter != nil:
		n = r.settings.Networks[r.Network]
		n.Policy = filtered(r.Network, n.Policy, r.NetworkFilter)
	default:
		n = r.settings.Networks[r.Network]
		removed = n.Policy == nil
	}
	return n, removed, nil
}

// namedHosts allows only hosts. Those that are also in site may have private addresses.
func namedHosts(hosts, site []string) (*egress.Policy, error) {
	if len(hosts) == 0 {
		return nil, nil
	}
	p := &egress.Policy{Name: "named hosts", MaxBytesDown: DefaultBytesDown, MaxBytesUp: DefaultBytesUp}
	for _, host := range hosts {
		rule, err := egress.ParseRule(host)
		if err != nil {
			return nil, refuse("the host %.200q can't be reached: %v", host, err)
		}
		p.Allow = append(p.Allow, rule)
		if slices.Contains(site, host) {
			p.Site = append(p.Site, rule)
		}
	}
	return p, nil
}

package launch

import (
	"slices"
	"time"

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
	switch {
	case r.HostNetwork: // it does not use the gateway
	case r.worker != nil:
		n.Policy = r.worker.Egress
	case r.Build != nil:
		n.Policy, err = namedHosts(r.Build.Hosts, r.Build.SiteHosts)
	case r.Job != nil && len(r.Job.Hosts) > 0:
		n.Policy, err = namedHosts(r.Job.Hosts, nil)
	case r.Network == "" || r.Network == skerryv1.NetworkNone:
	case r.NetworkFilter != nil:
		n = r.settings.Networks[r.Network]
		n.Policy = filtered(r.Network, n.Policy, r.NetworkFilter)
	default:
		n = r.settings.Networks[r.Network]
		removed = n.Policy == nil
	}
	if r.Instance != nil && n.Policy != nil { // it can live for weeks
		daily := *n.Policy
		daily.BytePeriod, n.Policy = 24*time.Hour, &daily
	}
	return n, removed, err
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

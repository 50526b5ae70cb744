package rpc

import (
	"cmp"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"connectrpc.com/connect"

	"skerry.internal/internal/api/action"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/execution"
	"skerry.internal/sandbox/egress"
)

// Networks are the runner's network policies.
type Networks struct {
	// Default is the policy of calls that name none.
	Default string
	// All are the names of all policies but "none", Public those that every token
	// may name.
	All, Public []string
	// Host are those of All that give the host's network.
	Host []string
	// Direct are those of All that give a plain command DNS and direct connections.
	Direct []string
	// Missing says why this host can't serve any that uses the gateway, and what to do; nil: it can.
	Missing error
	// Fallback is "no-sockets" or "host-network" on a host without network namespaces.
	Fallback string
}

// network gives the policy that a call runs under. One that exists but that the
// caller's token may not name is answered like one that doesn't exist.
func (s *submitter) network(h http.Header, name string) (string, error) {
	return s.current().Networks.resolve(h, name)
}

func (n Networks) resolve(h http.Header, name string) (string, error) {
	name = cmp.Or(name, n.Default)
	if name == "" || name == skerryv1.NetworkNone {
		return skerryv1.NetworkNone, nil
	}
	allowed := n.of(h.Get(skerryv1.HeaderNetworks))
	if !slices.Contains(allowed, name) {
		e := problem.New(connect.CodeFailedPrecondition, problem.Unsupported,
			"use one of: "+strings.Join(append([]string{skerryv1.NetworkNone}, allowed...), ", ")+"; the operator can define more in the runner's network.policies, and allow them for a token (skerry token create --network)",
			"this runner has no network policy %.64q for your token", name)
		if len(allowed) == 0 {
			e = e.Suggest("%s; %s --allow-host HOST, and name no policy", e.Remedy, action.ChangeOwnCluster)
		}
		e.Field = "options.network"
		return "", e
	}
	if n.Missing != nil && !slices.Contains(n.Host, name) {
		e := problem.New(connect.CodeFailedPrecondition, problem.TierUnavailable, `use "none", or another runner; skerry doctor tells how to get it`,
			"this runner's sandboxes can't have a network policy: %v", n.Missing)
		e.Field = "options.network"
		return "", e
	}
	return name, nil
}

// applyNetwork sets a launch's policy and filter.
func (s *submitter) applyNetwork(h http.Header, name string, o *skerryv1.RunOptions, l *execution.Launch, command *skerryv1.Command) (err error) {
	n := s.current().Networks
	if l.Network, err = n.resolve(h, name); err != nil {
		return err
	}
	if n.isFallback(l.Network) && declinesFallback(o) {
		l.Network = skerryv1.NetworkNone
	}
	if n.isFallback(l.Network) && o.GetNetworkFilter() != nil {
		return n.needNamespaces("options.networkFilter", "a filter")
	}
	if n.Missing == nil {
		l.Networks = n.withoutHost(n.of(h.Get(skerryv1.HeaderNetworks)))
	}
	if l.HostNetwork = slices.Contains(n.Host, l.Network); l.HostNetwork {
		return checkHostNetwork(l.Network, o)
	}
	l.Direct = slices.Contains(n.Direct, l.Network)
	if l.Network != skerryv1.NetworkNone && o.GetNetworkFilter() != nil {
		command.NetworkFilter = o.NetworkFilter
		l.NetworkFilter, err = networkFilter(o.NetworkFilter)
	}
	return err
}

// of gives the policies that a token may name, by what the coordinator says of it.
func (n Networks) of(token string) []string {
	if token == skerryv1.AllNetworks {
		return n.All
	}
	names := strings.Split(token, ",")
	var out []string
	for _, name := range n.All {
		if slices.Contains(n.Public, name) || slices.Contains(names, name) {
			out = append(out, name)
		}
	}
	return out
}

func networkFilter(f *skerryv1.NetworkFilter) (*execution.NetworkFilter, error) {
	const field = "options.networkFilter.hosts"
	if len(f.Hosts) > 256 {
		return nil, problem.Limit(field, "256 rules", "use patterns such as *.example.org")
	}
	out := &execution.NetworkFilter{Addresses: f.Addresses, WholeHosts: f.WholeHosts}
	for _, host := range f.Hosts {
		if addr, err := netip.ParseAddr(host); err == nil && f.WholeHosts {
			out.Hosts = append(out.Hosts, addr.String())
			continue
		}
		rule, err := egress.ParseAllowRule(host)
		if err != nil {
			return nil, problem.Invalid(field, "use host, *.host or *, with an optional :port", "%.400s", err.Error())
		}
		out.Hosts = append(out.Hosts, rule.String())
	}
	return out, nil
}

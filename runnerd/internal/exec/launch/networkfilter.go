package launch

import (
	"net"
	"net/netip"
	"slices"
	"strings"

	"skerry.internal/runnerd/execution"
	"skerry.internal/sandbox/egress"
)

// filtered returns the part of a policy that a filter allows. A policy that has been
// removed allows nothing.
func filtered(name string, p *egress.Policy, filter *execution.NetworkFilter) *egress.Policy {
	if p == nil {
		return &egress.Policy{Name: name}
	}
	narrowed := *p
	narrowed.Allow, narrowed.AnyName = filterRules(p.Allow, filter), false
	narrowed.Narrows, narrowed.KeepsAddresses = p, filter.WholeHosts
	return &narrowed
}

// filterRules returns rules for the targets that both the policy and the filter allow.
func filterRules(policy []egress.Rule, filter *execution.NetworkFilter) (rules []egress.Rule) {
	for _, allowed := range policy {
		if _, err := netip.ParseAddrPort(allowed.String()); err == nil && filter.Addresses {
			rules = append(rules, allowed)
			continue
		}
		for _, wanted := range filter.Hosts {
			rules = append(rules, intersectRules(allowed.String(), wanted, filter.WholeHosts)...)
		}
	}
	return rules
}

// intersectRules takes two rules in normal form. With anyPort, b has all ports unless it names one.
func intersectRules(a, b string, anyPort bool) (rules []egress.Rule) {
	wide, widePorts := splitRule(a)
	narrow, narrowPorts := splitRule(b)
	if anyPort && narrow == b {
		narrowPorts = widePorts
	}
	if !coversHost(wide, narrow) {
		wide, narrow = narrow, wide
	}
	for _, port := range widePorts {
		rule, err := egress.ParseAllowRule(net.JoinHostPort(narrow, port))
		if err == nil && coversHost(wide, narrow) && slices.Contains(narrowPorts, port) {
			rules = append(rules, rule)
		}
	}
	return rules
}

func splitRule(rule string) (host string, ports []string) {
	if host, port, err := net.SplitHostPort(rule); err == nil {
		return host, []string{port}
	}
	return rule, []string{"443", "80"}
}

func coversHost(pattern, host string) bool {
	suffix, wild := strings.CutPrefix(pattern, "*")
	return pattern == host || wild && net.ParseIP(host) == nil && strings.HasSuffix(host, suffix)
}

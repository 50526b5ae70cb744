package sandbox

import (
	"context"
	"slices"
	"strings"
	"syscall"

	"skerry.internal/internal/base/netfallback"
	"skerry.internal/sandbox/supervisor"
)

const chooseFallback = "set network.without_namespaces to deny-sockets or host in the runner's configuration (docs/operate/restricted-hosts.md)"

// tryNetwork reports whether sandboxes can have a network namespace, or may do without.
func (p *prober) tryNetwork(ctx context.Context) bool {
	limit := readSysctl(p.config.sysctls, "user/max_net_namespaces")
	var failure error
	if p.config.Backend == Bubblewrap {
		failure = p.try(ctx, p.base("--unshare-net"))
	} else if limit == "0" {
		failure = syscall.ENOSPC
	}
	if failure == nil {
		return true
	}
	g, lasting := p.explainNetwork(failure, limit)
	p.host.sharesNetwork = lasting && p.config.NetworkFallback != ""
	if lasting && !p.host.sharesNetwork {
		g.Remedy += "; or " + chooseFallback
	}
	p.add(g)
	return p.host.sharesNetwork
}

// explainNetwork also reports whether the cause lasts. A limit that is only used up selects no fallback.
func (p *prober) explainNetwork(failure error, limit string) (g Guarantee, lasting bool) {
	g = Guarantee{Name: NetworkNamespaces, Why: failure.Error(),
		Remedy: "allow them in the container's seccomp profile or the unit's RestrictNamespaces"}
	if reachedLimit(failure) {
		g.Why, g.Remedy = explainLimits(p.config.sysctls, "net")
		return g, limit == "0" || limit == inheritedLimit
	}
	if readSysctl(p.config.sysctls, appArmorSysctl) == "1" { // it lets a namespace be created, but not configured
		g.Remedy = appArmorRemedy
		return g, false
	}
	return g, true
}

// socketScript prints bash's error if it cannot create a socket. Otherwise it sends nothing.
const socketScript = "( exec 3<>/dev/udp/127.0.0.1/0 ) 2>&1; true"

// tryNoSockets takes the place of the probes of a network namespace.
func (p *prober) tryNoSockets(ctx context.Context) error {
	seen, failure, err := p.look(ctx, socketScript, Policy{})
	if err != nil {
		return err
	}
	denied := slices.ContainsFunc(seen, func(line string) bool { return strings.Contains(line, "socket: Address family not supported") })
	p.addMade(Guarantee{Name: NetworkNoneG, Available: denied, Why: choose(denied, "sockets are denied instead, so there is no loopback either", "sockets are not denied: "+failure+strings.Join(seen, "; ")),
		Remedy: "use a kernel with CONFIG_SECCOMP_FILTER, and a bash with /dev/udp"})
	for _, name := range []string{NetworkAllowed, NetworkDirect} {
		p.add(Guarantee{Name: name, Why: netfallback.Cause})
	}
	return nil
}

// tier adds the fallback to the report's.
func (p *prober) tier() Tier {
	tier := p.host.report.tier()
	if tier == TierNone || !p.host.sharesNetwork {
		return tier
	}
	return tier + "+" + Tier(fallbackOf(p.config.NetworkFallback))
}

func fallbackOf(n Network) string {
	return choose(n == NetworkHost, netfallback.Host, netfallback.NoSockets)
}

// ownsNetwork reports whether the sandbox is in a network namespace other than the host's.
func (p Policy) ownsNetwork() bool { return p.Network != NetworkHost && !p.sharesNetwork }

// isSecond reports whether a joined sandbox is on its instance's files.
func (p Policy) isSecond() bool { return !p.Serve && (p.writableRoot() || p.Tmp != "") }

// validateFallback refuses what needs a network namespace. An instance's second sandbox joins it for its files.
func (p Policy) validateFallback() error {
	if p.sharesNetwork && (p.Network == NetworkAllowlist || p.Link.Routed || p.Join != "" && !p.isSecond()) {
		return &PolicyError{"Network", "an allowlist, a group or a join needs a network namespace, and " + netfallback.Cause, ErrGuarantee}
	}
	return nil
}

// scopeSockets keeps a sandbox on the host's network from the host's abstract sockets. An instance's
// init forks on any thread, and that of a writable root lacks no_new_privs, so those start restricted.
func (p Policy) scopeSockets(spec *supervisor.Spec) {
	spec.ScopeSockets = p.Serve || !p.writableRoot()
	if p.Serve || p.writableRoot() {
		spec.Argv = slices.Insert(spec.Argv, slices.Index(spec.Argv, "init")+1, supervisor.ScopedFlag)
	}
}

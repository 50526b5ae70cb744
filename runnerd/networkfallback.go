package runnerd

import (
	"fmt"

	"skerry.internal/config"
	"skerry.internal/internal/base/netfallback"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/host"
	"skerry.internal/runnerd/rpc"
	"skerry.internal/sandbox"
)

// The values of Network.WithoutNamespaces.
const (
	withoutRefuse      = "refuse"
	withoutDenySockets = "deny-sockets"
	withoutHost        = "host"
)

func (n Network) validateFallback() error {
	if _, taken := n.Policies[netfallback.Host]; taken && n.WithoutNamespaces == withoutHost {
		return &config.FieldError{Field: "network.policies." + netfallback.Host, Problem: "is the policy that network.without_namespaces adds", Remedy: "choose another name"}
	}
	switch n.WithoutNamespaces {
	case "", withoutRefuse, withoutDenySockets, withoutHost:
		return nil
	}
	return &config.FieldError{Field: "network.without_namespaces", Problem: fmt.Sprintf("is %.64q", n.WithoutNamespaces), Remedy: "use refuse, deny-sockets or host"}
}

// fallback returns the value of sandbox.Config.NetworkFallback.
func (n Network) fallback() sandbox.Network {
	return map[string]sandbox.Network{withoutDenySockets: sandbox.NetworkNone, withoutHost: sandbox.NetworkHost}[n.WithoutNamespaces]
}

// withFallback adds the policy that gives the host's network. A default allowlist stays, and is refused.
func withFallback(n rpc.Networks, fallback string) rpc.Networks {
	n.Fallback = fallback
	if fallback != netfallback.Host {
		return n
	}
	n.All, n.Public, n.Host = append(n.All, fallback), append(n.Public, fallback), append(n.Host, fallback)
	if n.Default == skerryv1.NetworkNone {
		n.Default = fallback
	}
	return n
}

// fallbackWarnings describes what a host's fallback means for the other settings.
func (n Network) fallbackWarnings(report sandbox.Report) (out []string) {
	fallback := host.FallbackOf(report)
	if fallback != "" && n.Default != skerryv1.NetworkNone {
		out = append(out, "network.default: this host cannot enforce an allowlist, so work that names no policy is refused; set it to none")
	}
	if fallback == netfallback.Host {
		out = append(out, "network.without_namespaces: every token can reach this host's network, its loopback services and other agents' servers")
	}
	return out
}

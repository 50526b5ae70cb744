// Package netfallback names what a sandbox gets on a host that cannot create network namespaces.
package netfallback

import "strings"

// The fallbacks, as tiers and records show them.
const (
	// NoSockets is how such a host provides the network "none".
	NoSockets = "no-sockets"
	// Host is the host's network. It is also the name of the policy that gives it there.
	Host = "host-network"
)

// Variable has the fallback in a sandbox's environment.
const Variable = "SKERRY_NETWORK_FALLBACK"

// Cause explains a refusal to an agent.
const Cause = "the runner's host cannot create network namespaces (user.max_net_namespaces)"

// Remedy goes with Cause.
const Remedy = "use another runner, or ask the host's admin to allow network namespaces"

// Split separates a tier from the fallback at its end, which may be "".
func Split(tier string) (base, fallback string) {
	for _, fallback := range []string{NoSockets, Host} {
		if base, ok := strings.CutSuffix(tier, "+"+fallback); ok {
			return base, fallback
		}
	}
	return tier, ""
}

// Of returns what work has in place of a network namespace on a runner with a tier, or "".
func Of(tier string, hostNetwork bool) string {
	switch _, fallback := Split(tier); {
	case hostNetwork:
		return Host
	case fallback != "":
		return NoSockets
	}
	return ""
}

// Tier returns the tier of that work.
func Tier(tier string, hostNetwork bool) string {
	base, _ := Split(tier)
	if fallback := Of(tier, hostNetwork); fallback != "" {
		return base + "+" + fallback
	}
	return base
}

// Accepts reports whether a required fallback is met. A namespace meets both, and NoSockets also meets Host.
func Accepts(required, have string) bool { return have == "" || have == required || required == Host }

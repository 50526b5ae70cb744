package rpc

import (
	"net/http"
	"slices"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// chooseHostPolicy sets the policy of a spec that asks for the host's network.
func (n Networks) chooseHostPolicy(h http.Header, spec *skerryv1.InstanceSpec) error {
	if !spec.HostNetwork {
		return nil
	}
	allowed := n.hostOf(h.Get(skerryv1.HeaderNetworks))
	switch {
	case spec.Group != "" || spec.Join != "":
		return problem.Invalid("spec.hostNetwork", "leave out group and join; instances on a host's network share its localhost", "is set together with a network of instances")
	case len(allowed) == 0:
		return unsupported("spec.hostNetwork", "this runner has no policy with the host's network for your token",
			"leave it out, or ask the operator for a policy with `host: true` in network.policies, and for a token that may use it")
	case spec.Network == "":
		spec.Network = slices.Min(allowed)
	case !slices.Contains(allowed, spec.Network):
		return unsupported("spec.network", "is not a policy that gives your token the host's network", "leave it out, or use "+slices.Min(allowed))
	}
	return nil
}

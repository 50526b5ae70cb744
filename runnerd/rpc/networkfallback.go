package rpc

import (
	"skerry.internal/internal/base/netfallback"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// needNamespaces refuses a feature on a host that cannot create network namespaces.
func (n Networks) needNamespaces(field, feature string) error {
	if n.Fallback == "" {
		return nil
	}
	return unsupported(field, feature+" needs a network namespace, and "+netfallback.Cause, netfallback.Remedy)
}

// isFallback reports whether a policy is the one that network.without_namespaces adds.
func (n Networks) isFallback(policy string) bool {
	return n.Fallback == netfallback.Host && policy == netfallback.Host
}

// declinesFallback reports whether work gets "none" in place of that policy. A filter that allows
// nothing asks for no network, and a gang must name its policy.
func declinesFallback(o *skerryv1.RunOptions) bool {
	f := o.GetNetworkFilter()
	return f != nil && len(f.Hosts) == 0 && !f.Addresses || o.GetNodes() > 1 && o.GetNetwork() == ""
}

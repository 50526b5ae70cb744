package sandboxes

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/netip"
	"slices"

	"skerry.internal/internal/adapter/e2b/internal/access"
	"skerry.internal/internal/adapter/e2b/internal/protocol"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const allTraffic = "0.0.0.0/0"

// egress has the rules for connections that a sandbox makes.
type egress struct {
	AllowOut    []string                   `json:"allowOut"`
	DenyOut     []string                   `json:"denyOut"`
	DNSServers  []string                   `json:"dnsServers"`
	EgressProxy map[string]json.RawMessage `json:"egressProxy"`
	Rules       map[string]json.RawMessage `json:"rules"`
}

// network adds the rules for connections to it.
type network struct {
	egress
	AllowPublicTraffic   *bool  `json:"allowPublicTraffic"`
	ExposeLocalhostPorts *bool  `json:"exposeLocalhostPorts"`
	MaskRequestHost      string `json:"maskRequestHost"`
	HTTPSPorts           []int  `json:"httpsPorts"`
}

func isFalse(b *bool) bool { return b != nil && !*b }

func everything(rule string) bool { return rule == allTraffic || rule == "::/0" }

// filter returns nil if the whole policy applies. As in E2B, allowOut only makes exceptions to a denial.
func (e egress) filter(internet *bool) (*skerryv1.NetworkFilter, error) {
	switch {
	case len(e.DNSServers) > 0:
		return nil, protocol.Unsupported("network.dnsServers", "the gateway resolves names, so leave it out")
	case e.EgressProxy != nil:
		return nil, protocol.Unsupported("network.egressProxy", "ask the operator to set network.upstream_proxy")
	case len(e.Rules) > 0:
		return nil, protocol.Unsupported("network.rules", "ask the operator to add the headers to the network policy")
	case slices.ContainsFunc(e.DenyOut, func(rule string) bool { return !everything(rule) }):
		return nil, protocol.Unsupported("network.denyOut of single addresses", "deny "+allTraffic+", and list what is allowed in allowOut")
	case len(e.DenyOut) == 0 && !isFalse(internet), slices.Contains(e.AllowOut, allTraffic):
		return nil, nil
	}
	f := &skerryv1.NetworkFilter{WholeHosts: true}
	for _, rule := range e.AllowOut {
		if prefix, err := netip.ParsePrefix(rule); err == nil && !prefix.IsSingleIP() {
			return nil, protocol.Unsupported(fmt.Sprintf("the range %s in network.allowOut", prefix), "list host names or single addresses")
		} else if err == nil {
			rule = prefix.Addr().String()
		}
		f.Hosts = append(f.Hosts, rule)
	}
	return f, nil
}

// apply sets the filter and the labels of a new sandbox.
func (n network) apply(spec *skerryv1.InstanceSpec, internet *bool, publicPreviews bool) (err error) {
	switch {
	case len(n.HTTPSPorts) > 0:
		return protocol.Unsupported("network.httpsPorts", "serve plain HTTP in the sandbox")
	case isFalse(n.ExposeLocalhostPorts):
		return protocol.Unsupported("network.exposeLocalhostPorts=false", "set allowPublicTraffic to false instead")
	case n.AllowPublicTraffic != nil && *n.AllowPublicTraffic && !publicPreviews:
		return protocol.Errorf(http.StatusForbidden, "network.allowPublicTraffic: this listener has no public previews; send the traffic access token instead, or ask the operator to set public_previews")
	case publicPreviews && !isFalse(n.AllowPublicTraffic):
		spec.Labels[access.LabelPublic] = "true"
	}
	if n.MaskRequestHost != "" {
		spec.Labels[access.LabelMaskHost] = n.MaskRequestHost
	}
	spec.NetworkFilter, err = n.filter(internet)
	return err
}

// checkReach refuses hosts that a sandbox without a policy cannot reach.
func checkReach(in *skerryv1.Instance, f *skerryv1.NetworkFilter) error {
	if in.Spec.Network == skerryv1.NetworkNone && len(f.GetHosts()) > 0 {
		return protocol.Errorf(http.StatusBadRequest, "network.allowOut: the sandbox has no network policy; name one in the metadata key skerry.network, or ask the operator to set the listener's network")
	}
	return nil
}

func (s *Service) setNetwork(w http.ResponseWriter, r *http.Request, in *skerryv1.Instance) error {
	var req struct {
		egress
		Internet *bool `json:"allow_internet_access"`
	}
	if err := protocol.Decode(r, &req); err != nil {
		return err
	}
	f, err := req.filter(req.Internet)
	if err == nil {
		err = checkReach(in, f)
	}
	if err == nil && in.Spec.Network != skerryv1.NetworkNone {
		_, err = call(r.Context(), s.api.Instances.UpdateInstance, &skerryv1.UpdateInstanceRequest{InstanceId: in.Id, NetworkFilter: f, ClearNetworkFilter: f == nil})
	}
	if err != nil {
		return explain(err)
	}
	protocol.Respond(w, http.StatusNoContent, nil)
	return nil
}

func describeNetwork(in *skerryv1.Instance) object {
	out := object{"allowPublicTraffic": in.Spec.Labels[access.LabelPublic] != ""}
	if f := in.Spec.NetworkFilter; f != nil || in.Spec.Network == skerryv1.NetworkNone {
		out["denyOut"], out["allowOut"] = []string{allTraffic}, append([]string{}, f.GetHosts()...)
	}
	if mask := in.Spec.Labels[access.LabelMaskHost]; mask != "" {
		out["maskRequestHost"] = mask
	}
	return out
}

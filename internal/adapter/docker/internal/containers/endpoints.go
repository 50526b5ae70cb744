package containers

import (
	"cmp"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"

	"skerry.internal/internal/adapter/docker/internal/protocol"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func (d *draft) addNetworks(endpoints map[string]*network.EndpointSettings) error {
	h := &d.HostConfig
	d.Networks = map[string]*network.EndpointSettings{}
	switch {
	case h.NetworkMode.IsContainer():
		target, err := d.t.find(h.NetworkMode.ConnectedContainer())
		if err == nil {
			h.NetworkMode, d.Config.Hostname = container.NetworkMode("container:"+target.id), target.get().Config.Hostname
		}
		return err
	case d.Config.NetworkDisabled:
		return nil
	case h.NetworkMode == "" || h.NetworkMode.IsDefault():
		h.NetworkMode = network.NetworkBridge
	}
	if len(endpoints) == 0 || h.NetworkMode.IsNone() || h.NetworkMode == network.NetworkHost {
		endpoints = map[string]*network.EndpointSettings{string(h.NetworkMode): nil}
	}
	for name, endpoint := range endpoints {
		if err := d.connect(name, endpoint); err != nil {
			return err
		}
	}
	_, _, err := d.t.placeOf(&d.record)
	return err
}

func (d *draft) connect(name string, endpoint *network.EndpointSettings) error {
	found, err := d.t.cfg.Networks.Find(name)
	if err != nil {
		return err
	}
	endpoint = cmp.Or(endpoint, &network.EndpointSettings{})
	if c := endpoint.IPAMConfig; c != nil && (c.IPv4Address.IsValid() || c.IPv6Address.IsValid()) {
		return protocol.Unsupported("a fixed IP address", "reach the container by its name or an alias")
	}
	if c := endpoint.IPAMConfig; c != nil && len(c.LinkLocalIPs) > 0 {
		d.warn("Skerry does not apply an endpoint's link-local addresses")
	}
	if len(endpoint.Links)+len(endpoint.DriverOpts)+len(endpoint.MacAddress) > 0 {
		d.warn("Skerry does not apply an endpoint's links, driver options or MAC address")
	}
	d.Networks[found.Name] = &network.EndpointSettings{NetworkID: found.ID, Aliases: endpoint.Aliases, DriverOpts: endpoint.DriverOpts}
	if d.Networks[network.NetworkNone] != nil && len(d.Networks) > 1 {
		return invalid("a container on the network none cannot have another; disconnect it from the first one")
	}
	return d.checkHostNetwork()
}

func (r *record) onHost() bool { return r.Networks[network.NetworkHost] != nil }

// checkHostNetwork leaves the token's rights to the runner.
func (d *draft) checkHostNetwork() error {
	switch {
	case !d.onHost():
	case len(d.Networks) > 1:
		return invalid("a container on the network host cannot have another; leave one out")
	case d.t.cfg.Network == skerryv1.NetworkNone:
		return protocol.Unsupported("--network host on a listener with --network none", "leave one out")
	case len(d.HostConfig.PortBindings) > 0 || d.HostConfig.PublishAllPorts:
		d.warn("Ports are not published with --network host; connect to the runner, or use skerry port-forward")
	}
	if d.onHost() && d.t.cfg.Host != nil {
		d.warn("A container with --network host does not reach the ports of --host-port; leave --network out")
	}
	return nil
}

// placeOf returns the group and the network policy that a container's networks give it.
func (t *Table) placeOf(r *record) (group, policy string, _ error) {
	policy = skerryv1.NetworkNone
	for name := range r.Networks {
		found, err := t.cfg.Networks.Find(name)
		if err != nil {
			return "", "", err
		}
		own := t.cfg.Networks.Group(found)
		if own != "" && group != "" && own != group {
			return "", "", protocol.Unsupported("a container on several networks, except those of one Compose project", "put the containers on one network")
		}
		group = cmp.Or(group, own)
		if !found.Internal {
			policy = t.cfg.Network
		}
	}
	return group, policy, nil
}

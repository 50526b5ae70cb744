package containers

// hostGateway stands for the client's host in ExtraHosts.
const hostGateway = "host-gateway"

// reachesHost needs a network that is not internal, as host.docker.internal does in Docker, unless the listener keeps the ports.
func reachesHost(t *Table, r *record) bool {
	if t.cfg.KeepHostPorts {
		return !r.onHost()
	}
	for name := range r.Networks {
		if found, err := t.cfg.Networks.Find(name); err == nil && !found.Internal {
			return !r.onHost()
		}
	}
	return false
}

// followHostPorts opens or closes the host ports of a running container, as its networks say. It needs box.busy.
func followHostPorts(b *box) {
	if r := b.get(); b.t.cfg.Host != nil && r.live() && !r.HostConfig.NetworkMode.IsContainer() {
		b.t.cfg.Host.Follow(r.Instance, reachesHost(b.t, r))
	}
}

// recoverHostPorts is followHostPorts for the container of an earlier listener.
func recoverHostPorts(b *box) {
	b.busy.Lock()
	defer b.busy.Unlock()
	followHostPorts(b)
}

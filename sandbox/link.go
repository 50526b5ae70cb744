package sandbox

import (
	"context"
	"net/netip"
	"slices"

	"skerry.internal/internal/linux/sandboxnet"
	"skerry.internal/sandbox/supervisor"
)

const resolvConf = sandboxnet.ResolvConf

// link returns what the supervisor sets up, or nil.
func (p Policy) link() *sandboxnet.Link {
	if p.Join != "" || !p.ownsNetwork() || !p.Link.Routed && !p.Serve {
		return nil
	}
	if !p.Serve { // only an instance's init uses loopback addresses, and more policies can share a prepared sandbox without them
		var routed []netip.AddrPort
		for _, listed := range p.Link.Listed {
			if !listed.Addr().IsLoopback() {
				routed = append(routed, listed)
			}
		}
		p.Link.Listed = routed
	}
	return &p.Link
}

// addNames gives an instance's image its host name and resolver.
func (p Policy) addNames(entry *supervisor.Entry) {
	name := p.withDefaults().Hostname
	entry.Files["/etc/hostname"] = name + "\n"
	if p.Link.Routed {
		entry.Files["/etc/resolv.conf"] = resolvConf
	}
	lines := []string{"127.0.0.1\tlocalhost", "::1\tlocalhost ip6-localhost ip6-loopback"}
	entry.Hosts = slices.Clone(p.Hosts)
	if line := OwnHostsLine(p.Link, name); line != "" {
		entry.Hosts = append(entry.Hosts, line)
	} else {
		lines = append(lines, "127.0.1.1\t"+name)
	}
	entry.Lines = map[string][]string{"/etc/hosts": lines}
}

// OwnHostsLine returns the line of /etc/hosts for an instance's host name, or "" if all instances have the same one.
func OwnHostsLine(link sandboxnet.Link, hostname string) string {
	switch {
	case link.Member.Number != 0:
		return link.Address().String() + "\t" + hostname
	case hostname != "" && hostname != defaultHostname:
		return "127.0.1.1\t" + hostname
	}
	return ""
}

// directScript connects to a listener of the router.
var directScript = "exec 3<>/dev/tcp/" + sandboxnet.Mapped.Addr().Next().String() + "/80"

// tryDirect checks that a sandbox can have a router.
func (p *prober) tryDirect(ctx context.Context) error {
	_, failure, err := p.look(ctx, directScript, Policy{Link: sandboxnet.Link{Routed: true, Ports: []uint16{80}}})
	if err != nil {
		return err
	}
	p.addMade(Guarantee{Name: NetworkDirect, Available: failure == "", Why: failure,
		Remedy: "load the kernel module (modprobe veth, and a file in /etc/modules-load.d to keep it), give a root daemon CAP_NET_ADMIN and CAP_NET_RAW, " +
			"and restart the runner; until then programs need the proxy variables, and groups do not run here"})
	return nil
}

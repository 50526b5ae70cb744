package launch

import (
	"context"
	"slices"

	"skerry.internal/internal/linux/sandboxnet"
	"skerry.internal/runnerd/execution"
	"skerry.internal/sandbox"
	"skerry.internal/sandbox/supervisor"
)

// Relink gives a running instance the network policy and the group of its launch. It can be repeated.
func (l *Launcher) Relink(ctx context.Context, id string, launch execution.Launch, in supervisor.Instance) error {
	r := l.request(id, nil, launch)
	n, _, err := r.network()
	if err != nil {
		return err
	}
	policy, box := noPolicy(), launch.Instance.Sandbox
	if n.Policy != nil {
		policy = n.Policy
	}
	if _, err := l.cfg.Gateway.OpenFor(id, policy, r.gatewayGroup()); err != nil {
		return err
	}
	l.cfg.Gateway.Update(id, policy) // first, so that clients see their connections end
	link := policy.Link()
	link.Routed, link.Member, link.Names = r.Direct, box.Member, box.Names
	hosts := slices.Clone(box.Hosts)
	if line := sandbox.OwnHostsLine(link, box.Hostname); line != "" {
		hosts = append(hosts, line)
	}
	newSockets, err := in.Relink(ctx, link, sandboxnet.ResolvConf, hosts)
	if newSockets {
		l.cfg.Gateway.Serve(id, in.Handle, r.plan.peersOf(id))
	}
	return err
}

package containers

import (
	"context"
	"maps"
	"net/http"
	"net/netip"
	"path"
	"slices"
	"strings"

	"connectrpc.com/connect"
	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/api/types/network"

	"skerry.internal/internal/adapter/docker/internal/protocol"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// wiring changes a container's networks. Its methods need box.busy.
type wiring struct{ b *box }

// changeNetworks serves connect and disconnect.
func (t *Table) changeNetworks(w http.ResponseWriter, r *http.Request) error {
	var q network.ConnectRequest
	if err := protocol.Decode(r, &q); err != nil {
		return err
	}
	found, err := t.cfg.Networks.Find(r.PathValue("id"))
	if err != nil {
		return err
	}
	b, err := t.find(q.Container)
	if err != nil {
		return err
	}
	return faults{b}.serve(w, r, func(b *box, w http.ResponseWriter, r *http.Request) error {
		b.busy.Lock()
		defer b.busy.Unlock()
		d := &draft{t: t, record: *b.get()}
		if err := d.changeNetwork(events.Action(path.Base(r.URL.Path)), found, q.EndpointConfig); err != nil {
			return err
		}
		t.cfg.Warn(d.warnings...)
		b.update(func(r *record) { r.NextNetworks = &d.Networks })
		return protocol.Done(w, http.StatusOK, wiring{b}.apply(r.Context()))
	})
}

// changeNetwork has Docker's refusals, and its words for them.
func (d *draft) changeNetwork(action events.Action, of network.Network, endpoint *network.EndpointSettings) error {
	connected := d.Networks[of.Name] != nil
	switch {
	case d.removed:
		return missing(d.ID)
	case d.HostConfig.NetworkMode.IsContainer():
		return invalid("container sharing network namespace with another container or host cannot be connected to any other network")
	case action == events.ActionDisconnect && !connected:
		return protocol.Errorf(http.StatusInternalServerError, "container %s is not connected to network %s; docker inspect lists its networks", d.ID, of.Name)
	case action == events.ActionConnect && connected && d.live():
		return protocol.Errorf(http.StatusForbidden, "endpoint with name %s already exists in network %s", d.Name, of.Name)
	case d.Requested && (d.onHost() || of.Name == network.NetworkHost):
		return invalid("container cannot be disconnected from host network or connected to host network")
	}
	reachedHost := d.t.cfg.Host != nil && reachesHost(d.t, &d.record)
	d.Networks = maps.Clone(d.Networks)
	delete(d.Networks, of.Name)
	if action == events.ActionConnect {
		if err := d.connect(of.Name, endpoint); err != nil {
			return err
		}
	}
	if reachedHost && !reachesHost(d.t, &d.record) {
		d.warn("A container that leaves its last outside network loses the ports of --host-port; to keep them, add --keep-host-ports")
	}
	group, _, err := d.t.placeOf(&d.record)
	if action == events.ActionDisconnect && group != "" && group == d.t.cfg.Networks.Group(of) {
		d.warn("Container %s still reaches the containers on %s, because Skerry does not separate the networks of one Compose project; disconnect it from all of them", d.Name, of.Name)
	}
	return err
}

// apply completes a change, if there is one. The change is saved first, so that a later listener or start
// repeats a call whose outcome is unknown.
func (w wiring) apply(ctx context.Context) error {
	b, next := w.b, w.b.get()
	if next.NextNetworks == nil {
		return nil
	}
	next.Networks = *next.NextNetworks
	if err := b.save(); err != nil {
		b.update(func(r *record) { r.NextNetworks = nil })
		return err
	}
	in, err := w.send(ctx, next)
	if err != nil && !isGone(err) {
		if !inDoubt(ctx, err) {
			b.note(func(r *record) { r.NextNetworks = nil })
		}
		return explainWiring(next, err)
	}
	before := b.get()
	b.update(func(r *record) {
		r.Networks, r.NextNetworks = next.Networks, nil
		r.Address, _ = netip.ParseAddr(in.GetAddress()) // only a member has one
	})
	if before.live() && !before.Ending {
		w.follow(before, next)
	}
	return b.save()
}

// inDoubt includes a runner with a full disk, which applies a change that it cannot save.
func inDoubt(ctx context.Context, err error) bool {
	code := connect.CodeOf(err)
	return ctx.Err() != nil || instanceio.IsOutage(err) || code == connect.CodeInternal || code == connect.CodeResourceExhausted
}

// send returns nil for a container that has no instance.
func (w wiring) send(ctx context.Context, next *record) (*skerryv1.Instance, error) {
	i := instance(w)
	id, err := i.id(ctx)
	if id == "" {
		return nil, err
	}
	to := &skerryv1.InstanceNetwork{}
	if to.Group, to.Policy, err = w.b.t.placeOf(next); err != nil {
		return nil, err
	}
	if to.Group != "" {
		to.Aliases = next.aliases()
	}
	res, err := protocol.Call(ctx, i.api().UpdateInstance, &skerryv1.UpdateInstanceRequest{InstanceId: id, Network: to})
	if err != nil {
		return nil, err
	}
	if spec := res.Instance.GetSpec(); spec.GetGroup() != to.Group || !slices.Equal(spec.GetAliases(), to.Aliases) || to.Policy != "" && spec.GetNetwork() != to.Policy {
		return nil, protocol.Unsupported("a change of networks on runner "+res.Instance.GetRunner()+", because the cluster is too old", "ask an admin to upgrade it")
	}
	return res.Instance, nil
}

// explainWiring rewords a runner's refusal with Docker's terms.
func explainWiring(r *record, err error) error {
	p := problem.Of(err)
	switch {
	case p.GetField() == "network.group" && p.GetReason() == problem.NoRunner:
		return invalid("container %s cannot be connected, because the network's containers are on another runner than %q; create it with --network", r.Name, r.Runner)
	case strings.HasPrefix(p.GetField(), "network"):
		return invalid("the networks of container %s are unchanged: %s", r.Name, strings.TrimPrefix(protocol.Message(err), p.Field+": "))
	}
	return err
}

// follow updates the ports of a running container, and reports the change.
func (w wiring) follow(before, now *record) {
	b := w.b
	followHostPorts(b)
	if now.cutOff() != before.cutOff() {
		b.ports.close()
		b.endForwards()
		if err := (lifecycle{b}).openPorts(wantedPorts(now)); err != nil {
			b.warn("ports not published", err)
		}
		b.servePorts(now.Instance)
	}
	for name, endpoint := range before.Networks {
		if now.Networks[name] == nil {
			b.networkEvent(events.ActionDisconnect, name, endpoint)
		}
	}
	for name, endpoint := range now.Networks {
		if before.Networks[name] == nil {
			b.networkEvent(events.ActionConnect, name, endpoint)
		}
	}
}

// cutOff reports whether a container is on no network, and so publishes no port.
func (r *record) cutOff() bool {
	return len(r.Networks) == 0 && !r.HostConfig.NetworkMode.IsContainer()
}

// recover completes the change of an earlier listener, in the background. It takes box.busy itself.
func (w wiring) recover() {
	if w.b.get().NextNetworks == nil {
		return
	}
	go func() {
		w.b.busy.Lock()
		defer w.b.busy.Unlock()
		if err := w.apply(w.b.ctx); err != nil {
			w.b.warn("networks not changed", err)
		}
	}()
}

package instances

import (
	"cmp"
	"context"
	"errors"
	"os"

	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/instance/groups"
	"skerry.internal/runnerd/internal/instance/instancestate"
	"skerry.internal/sandbox/supervisor"
)

// Connect replaces the network of an instance, and of those that join it. The caller has checked to.
// After a failure, it can be repeated.
func Connect(ctx context.Context, x *Instance, to *skerryv1.InstanceNetwork) error {
	unlock, err := x.lock(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	if err := checkConnect(ctx, x, to); err != nil {
		return err
	}
	ctx = context.WithoutCancel(ctx)
	place, err := reconnect(ctx, x, to, instancestate.Place{})
	if x.Record().Group != place.Group || x.Record().Status.Spec.Network != to.Policy {
		return err
	}
	for _, joined := range x.m.where(func(r *instancestate.Record) bool { return r.Status.Spec.Join == x.id && !r.Deleting }) {
		_, failed := reconnect(ctx, joined, to, place)
		err = cmp.Or(err, failed)
	}
	return err
}

func checkConnect(ctx context.Context, x *Instance, to *skerryv1.InstanceNetwork) error {
	r, run := x.current()
	if err := r.CheckConnect(to); err != nil || r.Stored() {
		return err
	}
	why := x.m.cfg.Launcher.ProxyOnly()
	switch {
	case why != "" && to.Group != "":
		return cannotConnect("use another runner, or ask the operator to run skerry doctor", "runner %q cannot run groups: %s", r.Status.Runner, why)
	case !r.Live():
		return nil
	case why != "" && to.Policy != skerryv1.NetworkNone && !r.HasPolicy() && !r.HadProxy:
		return cannotConnect("stop the instance first", "on runner %q, a policy needs the proxy, which this run lacks: %s", r.Status.Runner, why)
	}
	err := run.Handle().CheckRelink(ctx)
	if errors.Is(err, supervisor.ErrFixedLink) {
		return cannotConnect("stop the instance first", "an older version of runner %q has started the instance, and cannot change its network", r.Status.Runner)
	}
	return x.Explain(err)
}

func cannotConnect(remedy, format string, args ...any) error {
	e := problem.New(connect.CodeFailedPrecondition, problem.Unsupported, remedy, format, args...)
	e.Field = "network"
	return e
}

// reconnect moves one instance. shared is the place of the instance that it joins.
func reconnect(ctx context.Context, x *Instance, to *skerryv1.InstanceNetwork, shared instancestate.Place) (place instancestate.Place, err error) {
	m, before := x.m, x.Record()
	earlier, wasMember := m.groups.Member(x.id)
	if to.Group != "" && !before.Stored() {
		if place, err = reserve(x, to, shared); err != nil {
			return place, err
		}
	}
	if place.Group != "" {
		err = os.MkdirAll(place.Member.Dir, 0o700)
	}
	if err == nil {
		err = x.Apply(ctx, instancestate.Connect{To: to, Place: place, ProxyOnly: m.cfg.Launcher.ProxyOnly()})
	}
	left := *before
	if x.Record().Group != place.Group { // it has not moved
		left.Group = place.Group
		if wasMember {
			_, _ = m.groups.Add(earlier) // which has its number
		}
	}
	if left.Group == x.Record().Group {
		return place, err
	}
	return place, cmp.Or(err, m.leaveGroup(ctx, &left))
}

// reserve adds an instance to its new group. It is in both until it has left the old one.
func reserve(x *Instance, to *skerryv1.InstanceNetwork, shared instancestate.Place) (instancestate.Place, error) {
	r := x.Record()
	box := r.Launch.Instance.Sandbox
	member := groups.Member{Instance: x.id, Agent: x.agent, Name: to.Group, Group: shared.Group, Number: shared.Member.Number, State: memberState(r)}
	if r.Status.Spec.Join == "" {
		shared.Hostname = cmp.Or(box.Hostname, memberHostname(x.id))
		member.Hosts, member.Number = append([]string{shared.Hostname}, to.Aliases...), cmp.Or(box.Member.Number, r.LastNumber)
	}
	if r.Status.Spec.Join == "" && to.Group == r.Status.Spec.Group {
		member.Group = r.Group
	}
	member, err := x.m.groups.Add(member)
	if err != nil {
		return instancestate.Place{}, err
	}
	shared.Group, shared.Names = member.Group, member.Hosts
	shared.Member.Number, shared.Member.Dir = member.Number, x.m.groups.NetDir(member.Group)
	return shared, nil
}

// relink applies the record's network to the sandbox. One that has ended gets it at its next start.
func (r *Run) relink(ctx context.Context) error {
	x := r.Instance
	err := x.m.cfg.Launcher.Relink(ctx, x.id, x.Record().Launch, r.Handle())
	if err == nil || errors.Is(err, supervisor.ErrNotRunning) {
		return nil
	}
	x.m.cfg.Log.ErrorContext(ctx, "network not changed", "instance", x.id, "err", err)
	return problem.New(connect.CodeInternal, problem.Internal, "repeat the call, or stop and resume the instance",
		"runner %q could not change the instance's network; its log has the cause", x.Record().Status.Runner)
}

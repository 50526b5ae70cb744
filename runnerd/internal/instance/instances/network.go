package instances

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"

	"connectrpc.com/connect"

	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/linux/exitcause"
	"skerry.internal/internal/linux/sandboxnet"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/instance/groups"
	"skerry.internal/runnerd/internal/instance/instancestate"
	"skerry.internal/runnerd/internal/instance/volumes"
)

const defaultHostname = "skerry"

// proxyOnly says why the next sandbox of an instance with a network policy cannot have a router, or returns "".
func (m *Manager) proxyOnly(r *instancestate.Record) string {
	if !r.HasPolicy() {
		return ""
	}
	return m.cfg.Launcher.ProxyOnly()
}

// checkGroups returns an error if the spec has a group, and the runner cannot connect its members. It also checks the host ports.
func (m *Manager) checkGroups(spec *skerryv1.InstanceSpec) error {
	if err := checkHostPorts(m, spec, "spec.hostPorts", spec.HostPorts, false); err != nil || spec.Group == "" {
		return err
	}
	why := m.cfg.Launcher.ProxyOnly()
	if why == "" {
		return nil
	}
	e := problem.New(connect.CodeFailedPrecondition, problem.Unsupported, "use another runner, or ask the operator to run skerry doctor", "this runner cannot run groups: %s", why)
	e.Field = "spec.group"
	return e
}

func memberState(r *instancestate.Record) groups.State {
	return groups.State{Live: r.Status.Started != nil && r.Status.Stopped == nil, Deleting: r.Deleting}
}

// enterNetwork gives a record its host name, and its place in a group.
func (m *Manager) enterNetwork(r *instancestate.Record) error {
	if r.Stored() {
		return nil
	}
	s, box := r.Status, r.Launch.Instance.Sandbox
	member := groups.Member{Instance: s.Id, Agent: s.Agent, Name: s.Spec.Group, Group: r.Group, Number: box.Member.Number, State: memberState(r)}
	switch {
	case s.Spec.Join != "":
		box.Join = m.dir(s.Spec.Join, "run")
	case s.Spec.Group != "":
		box.Hostname = cmp.Or(box.Hostname, memberHostname(s.Id))
		member.Hosts = append([]string{box.Hostname}, s.Spec.Aliases...)
	}
	s.Hostname = cmp.Or(box.Hostname, defaultHostname)
	if r.Group == "" && member.Hosts == nil {
		return nil
	}
	member, err := m.groups.Add(member)
	if err != nil {
		return err
	}
	r.Group, s.Address = member.Group, sandboxnet.Address(member.Number).String()
	box.Member.Number, box.Member.Dir = member.Number, m.groups.NetDir(r.Group)
	box.Names = member.Hosts
	return nil
}

func memberHostname(id string) string { return strings.ToLower(strings.ReplaceAll(id, "_", "-")) }

func (m *Manager) volumeOwner(r *instancestate.Record) volumes.Owner {
	o := volumes.Owner{Agent: r.Status.Agent, Group: r.Group}
	if r.Group != "" {
		o.GroupDir = m.groups.VolumeDir(r.Group)
	}
	return o
}

// leaveGroup removes a group's files with its last member. It can be repeated after a failure.
func (m *Manager) leaveGroup(ctx context.Context, r *instancestate.Record) error {
	if !m.groups.Leave(r.Group, r.Status.Id) {
		return nil
	}
	if err := m.volumes.RemoveGroup(ctx, m.volumeOwner(r)); err != nil {
		return err
	}
	return m.groups.Remove(r.Group)
}

// checkJoin returns an error unless an instance can join the target, which may be nil.
func checkJoin(status *skerryv1.Instance, target *Instance) *problem.Error {
	if target == nil || target.Record().Deleting || target.agent != status.Agent {
		return problem.New(connect.CodeFailedPrecondition, problem.InstanceNotRunning, "start a new instance that joins another; a snapshot keeps an instance's files",
			"instance %s was deleted or has left the runner", status.Spec.Join)
	}
	if r := target.Record(); r.CheckRunning() != nil {
		return r.NotRunning()
	}
	return nil
}

// shareAddress gives a new instance the address of the one that it joins, if any. It needs mu.
func (m *Manager) shareAddress(r *instancestate.Record) error {
	if r.Status.Spec.Join == "" {
		return nil
	}
	x := m.byID[r.Status.Spec.Join]
	if e := checkJoin(r.Status, x); e != nil {
		e.Field = "spec.join"
		return e
	}
	target := x.Record()
	box, theirs := r.Launch.Instance.Sandbox, target.Launch.Instance.Sandbox
	box.Hostname, box.Member, box.Hosts = theirs.Hostname, theirs.Member, slices.Concat(box.Hosts, theirs.Hosts)
	r.Group = target.Group
	return nil
}

// checkRejoin returns an error if a stopped instance would not get its network again.
func (m *Manager) checkRejoin(status *skerryv1.Instance) error {
	if status.Spec.Join == "" {
		return m.checkGroups(status.Spec)
	}
	target := m.get(status.Spec.Join)
	e := checkJoin(status, target)
	if e == nil {
		return nil
	}
	e.Field = "" // a resume has no spec
	e.Message = "instance " + status.Id + " shares the network of another, and " + e.Message
	if strings.HasPrefix(e.Remedy, "resume") {
		e.Remedy = "resume " + status.Spec.Join + " first"
	}
	return e
}

// stopJoined returns when no other instance is left in the network namespace of one that has exited.
func (r *Run) stopJoined(exited *instancestate.Record) {
	m := r.Instance.m
	stop := instancestate.Stop{Cause: ending.Joined, Reason: "the instance that it joins has stopped: " + exited.Run.End.Detail,
		Kill: exited.Run.Stop != nil && exited.Run.Stop.Kill}
	if cause := exited.Run.End.Cause; ending.IsFault(cause) {
		stop.Cause = exitcause.Cause(cause)
	}
	var stops sync.WaitGroup
	for _, joined := range m.where(func(r *instancestate.Record) bool { return r.Status.Spec.Join == exited.Status.Id }) {
		stops.Go(func() { _ = joined.Stop(m.tasks.ctx, stop) }) // it fails only if the Manager closes
	}
	stops.Wait()
}

package instances

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"connectrpc.com/connect"

	"skerry.internal/internal/linux/sandboxnet"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/groupspec"
)

const defaultHostname = "skerry"

// group is one agent's instances that share a network and scratch volumes.
type group struct {
	m *Manager
	// id names its directory. A later group with the same name has another.
	id, agent, name string

	// The Manager's lock guards these. members includes those that are being deleted.
	members []*Instance
	// volumes has the scratch volumes, by name.
	volumes map[string]*volume
}

func (g *group) dir(name string) string { return filepath.Join(g.m.cfg.Dir, g.id, name) }

// volume adds a scratch volume that is unknown. Its parent has the name that removeOrphans expects.
// It needs the Manager's lock.
func (g *group) volume(name string) *volume {
	if g.volumes[name] == nil {
		g.volumes[name] = &volume{m: g.m, id: g.id + "/" + name, agent: g.agent, name: name, dir: filepath.Join(g.dir("layer"), name), users: map[*Instance]bool{}}
	}
	return g.volumes[name]
}

// exists is false once the deletion of its last member has begun. It needs the Manager's lock.
func (g *group) exists() bool {
	return slices.ContainsFunc(g.members, func(x *Instance) bool { return !x.Deleting })
}

// freeNumber needs the Manager's lock.
func (g *group) freeNumber() (uint8, error) {
	var taken [256]bool
	for _, x := range g.members {
		taken[x.Launch.Instance.Sandbox.Member.Number] = true
	}
	for n := uint8(sandboxnet.FirstMember); n <= sandboxnet.LastMember; n++ {
		if !taken[n] {
			return n, nil
		}
	}
	return 0, problem.Limit("spec.group", fmt.Sprintf("%d members, including stopped ones", sandboxnet.LastMember-sandboxnet.FirstMember+1), "delete some, or use another group")
}

// groupFor returns the group that a new instance names, which may have no member yet. It needs mu.
func (m *Manager) groupFor(status *skerryv1.Instance) *group {
	for _, g := range m.groups {
		if g.agent == status.Agent && g.name == status.Spec.Group && g.exists() {
			return g
		}
	}
	return &group{id: "group-" + status.Id}
}

// assignAddress gives a new instance its group, number and host name. It needs mu.
func (m *Manager) assignAddress(r *record, status *skerryv1.Instance) (err error) {
	switch {
	case status.Spec.Join != "":
		return m.shareAddress(r, status)
	case status.Spec.Group == "":
		return nil
	}
	g, box := m.groupFor(status), r.Launch.Instance.Sandbox
	if box.Member.Number, err = g.freeNumber(); err != nil {
		return err
	}
	box.Hostname = cmp.Or(box.Hostname, strings.ToLower(strings.ReplaceAll(status.Id, "_", "-")))
	r.Group, status.Address = g.id, sandboxnet.Address(box.Member.Number).String()
	return nil
}

// checkGroups returns an error if the spec has a group, and the runner cannot connect its members.
func (m *Manager) checkGroups(spec *skerryv1.InstanceSpec) error {
	if spec.Group == "" {
		return nil
	}
	why := m.cfg.Launcher.ProxyOnly()
	if why == "" {
		return nil
	}
	e := problem.New(connect.CodeFailedPrecondition, problem.Unsupported, "use another runner, or ask the operator to run skerry doctor", "this runner cannot run groups: %s", why)
	e.Field = "spec.group"
	return e
}

// Peers implements launch.Config.Peers. It reads only the records, so it is right before Recover
// has found the supervisors.
func (m *Manager) Peers(instance string) []sandboxnet.Peer {
	m.mu.Lock()
	defer m.mu.Unlock()
	asking := m.byID[instance]
	if asking == nil || asking.group == nil {
		return nil
	}
	peers := make([]sandboxnet.Peer, 0, len(asking.group.members))
	for _, x := range asking.group.members {
		if s := x.status; s.Spec.Join == "" {
			peers = append(peers, sandboxnet.Peer{Names: x.names, Number: x.Launch.Instance.Sandbox.Member.Number, Live: s.Started != nil && s.Stopped == nil})
		}
	}
	return peers
}

// membership is an instance's relation to its group, and to the instances that share its address.
type membership struct{ instance *Instance }

// enter adds a new or recovered instance to its group. It sets all paths, because the data
// directory may have moved. It needs the Manager's lock.
func (s membership) enter() {
	x, m := s.instance, s.instance.m
	box, spec := x.Launch.Instance.Sandbox, x.status.Spec
	x.status.Hostname = cmp.Or(box.Hostname, defaultHostname)
	if spec.Join != "" {
		box.Join = filepath.Join(m.cfg.Dir, spec.Join, "run")
	}
	if x.Group == "" {
		return
	}
	g := cmp.Or(m.groups[x.Group], &group{m: m, id: x.Group, agent: x.agent, name: spec.Group, volumes: map[string]*volume{}})
	m.groups[g.id], x.group = g, g
	g.members = append(g.members, x)
	box.Member.Dir = g.dir("net")
	for _, name := range append([]string{box.Hostname}, spec.Aliases...) {
		x.names = append(x.names, strings.ToLower(strings.TrimSuffix(name, ".")))
	}
}

// createDirs makes what a new instance needs of the directories that it shares.
func (s membership) createDirs(ctx context.Context, hostSystem bool) error {
	x := s.instance
	switch spec := x.Status().Spec; {
	case !hostSystem:
	case len(spec.Scratch) > 0: // the image is the snapshot of an instance without one
		return groupspec.NeedsImage("spec.scratch")
	case len(spec.Mounts) > 0:
		return groupspec.NeedsImage("spec.mounts")
	case len(spec.Hosts) > 0:
		return groupspec.NeedsImage("spec.hosts")
	}
	if err := (mounts{x}).create(ctx); err != nil || x.group == nil {
		return err
	}
	return os.MkdirAll(x.group.dir("net"), 0o700)
}

// leave removes a stopped instance from its group, and the group's files with its last member.
// It can be repeated after a failure.
func (s membership) leave(ctx context.Context) error {
	x, g := s.instance, s.instance.group
	if g == nil {
		return nil
	}
	last := false
	x.update(func() {
		g.members = slices.DeleteFunc(g.members, func(member *Instance) bool { return member == x })
		last = len(g.members) == 0
	})
	if !last {
		return nil
	}
	if err := x.m.removeVolumes(ctx, g.dir("layer")); err != nil {
		return err
	}
	if err := os.RemoveAll(g.dir("")); err != nil {
		return err
	}
	x.update(func() { delete(x.m.groups, g.id) })
	return nil
}

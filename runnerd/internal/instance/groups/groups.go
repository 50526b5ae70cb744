// Package groups has the members, addresses and names of each group: instances of one agent that
// share a network and scratch volumes.
//
// A group has no record of its own: its members' records name its directory, which is beside
// theirs. The directory is named after the first member, so that its removal cannot disturb a new
// group with the same name.
package groups

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"skerry.internal/internal/linux/sandboxnet"
	"skerry.internal/proto/problem"
)

// Member is an instance in a group.
type Member struct {
	Instance, Agent string
	// Name is the one that the agent gave to the group.
	Name string
	// Group is the group's id, and Number is the member's address. Add chooses both if Group is "", and then prefers Number.
	Group  string
	Number uint8
	// Hosts are its DNS names. A member that shares the address of another has none.
	Hosts []string
	State
}

// State is the part of a member that changes.
type State struct{ Live, Deleting bool }

type group struct {
	agent, name string
	// members includes those that are being deleted.
	members []*Member
}

// exists is false once the deletion of its last member has begun.
func (g *group) exists() bool {
	return slices.ContainsFunc(g.members, func(m *Member) bool { return !m.Deleting })
}

func (g *group) freeNumber(preferred uint8) (uint8, error) {
	var taken [256]bool
	for _, m := range g.members {
		taken[m.Number] = true
	}
	if preferred != 0 && !taken[preferred] {
		return preferred, nil
	}
	for n := uint8(sandboxnet.FirstMember); n <= sandboxnet.LastMember; n++ {
		if !taken[n] {
			return n, nil
		}
	}
	return 0, problem.Limit("spec.group", fmt.Sprintf("%d members, including stopped ones", sandboxnet.LastMember-sandboxnet.FirstMember+1), "delete some, or use another group")
}

// Registry is safe for concurrent use.
type Registry struct {
	dir string

	mu      sync.Mutex
	byID    map[string]*group
	members map[string]*Member
}

// New returns an empty Registry whose groups have their directories in dir.
func New(dir string) *Registry {
	return &Registry{dir: dir, byID: map[string]*group{}, members: map[string]*Member{}}
}

// NetDir has the sockets of a group's members.
func (r *Registry) NetDir(id string) string { return filepath.Join(r.dir, id, "net") }

// VolumeDir has a group's scratch volumes. It has the name of an instance's layer, so that both are removed alike as orphans.
func (r *Registry) VolumeDir(id string) string { return filepath.Join(r.dir, id, "layer") }

// Add returns the member with its group and number. It fails only if it must choose those.
// It replaces the instance's entry in that group. One in another group stays until Leave.
func (r *Registry) Add(m Member) (_ Member, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	id := m.Group
	if id == "" {
		id = r.find(m)
	}
	g := cmp.Or(r.byID[id], &group{agent: m.Agent, name: m.Name})
	if m.Group == "" {
		m.Group = id
		if m.Number, err = g.freeNumber(m.Number); err != nil {
			return m, err
		}
	}
	m.Hosts = slices.Clone(m.Hosts)
	for i, name := range m.Hosts {
		m.Hosts[i] = strings.ToLower(strings.TrimSuffix(name, "."))
	}
	g.members = slices.DeleteFunc(g.members, func(other *Member) bool { return other.Instance == m.Instance })
	g.members = append(g.members, &m)
	r.byID[id] = g
	r.members[m.Instance] = &m
	return m, nil
}

// find returns the id of the group that a new member names, which may have no member yet.
func (r *Registry) find(m Member) string {
	for id, g := range r.byID {
		if g.agent == m.Agent && g.name == m.Name && g.exists() {
			return id
		}
	}
	id := "group-" + m.Instance
	for n := 2; r.byID[id] != nil; n++ { // it has left a group that it founded
		id = fmt.Sprint("group-", m.Instance, "-", n)
	}
	return id
}

// Member returns an instance's latest entry.
func (r *Registry) Member(instance string) (_ Member, found bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if m := r.members[instance]; m != nil {
		return *m, true
	}
	return Member{}, false
}

// Update does nothing for an instance that is in no group.
func (r *Registry) Update(instance string, s State) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if m := r.members[instance]; m != nil {
		m.State = s
	}
}

// Leave reports whether the group is now empty, and so needs Remove. It can be repeated.
func (r *Registry) Leave(id, instance string) (empty bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if m := r.members[instance]; m != nil && m.Group == id {
		delete(r.members, instance)
	}
	g := r.byID[id]
	if g == nil {
		return false
	}
	g.members = slices.DeleteFunc(g.members, func(m *Member) bool { return m.Instance == instance })
	return len(g.members) == 0
}

// Remove deletes an empty group, after its volumes.
func (r *Registry) Remove(id string) error {
	if err := os.RemoveAll(filepath.Join(r.dir, id)); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.byID, id)
	return nil
}

// Peers returns the members of an instance's group that have their own address.
func (r *Registry) Peers(instance string) (peers []sandboxnet.Peer) {
	r.mu.Lock()
	defer r.mu.Unlock()
	asking := r.members[instance]
	if asking == nil {
		return nil
	}
	for _, m := range r.byID[asking.Group].members {
		if len(m.Hosts) > 0 {
			peers = append(peers, sandboxnet.Peer{Names: m.Hosts, Number: m.Number, Live: m.Live})
		}
	}
	return peers
}

// Names returns the sorted names of each agent's groups.
func (r *Registry) Names() map[string][]string {
	r.mu.Lock()
	defer r.mu.Unlock()
	names := map[string][]string{}
	for _, g := range r.byID {
		if i, listed := slices.BinarySearch(names[g.agent], g.name); !listed && g.exists() {
			names[g.agent] = slices.Insert(names[g.agent], i, g.name)
		}
	}
	return names
}

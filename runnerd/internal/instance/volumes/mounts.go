package volumes

import (
	"context"
	"time"

	"skerry.internal/internal/linux/layer"
	"skerry.internal/sandbox/supervisor"
)

// Mounts are the volumes of one instance.
type Mounts struct {
	store    *Store
	instance string
	// writes has each volume, and whether the instance can write to it.
	writes map[*volume]bool
}

// Attach adds an instance to the users of its volumes, which need not exist yet. mounts has
// those of the scratch volumes and then those of the named ones. Attach sets their directories.
func (s *Store) Attach(instance string, o Owner, scratch, named []string, mounts []supervisor.Scratch) *Mounts {
	s.mu.Lock()
	defer s.mu.Unlock()
	var mounted []*volume
	for _, name := range scratch {
		mounted = append(mounted, s.volume(key{o.Agent, o.Group, name}, o.GroupDir))
	}
	for _, name := range named {
		mounted = append(mounted, s.volume(key{agent: o.Agent, name: name}, s.agentDir(o.Agent)))
	}
	m := &Mounts{store: s, instance: instance, writes: map[*volume]bool{}}
	for i, v := range mounted {
		mounts[i].Dir = layer.Root{Dir: v.dir}.Path()
		m.writes[v] = m.writes[v] || !mounts[i].ReadOnly
		v.users[instance] = m.writes[v]
	}
	return m
}

// Create makes the volumes that the instance is the first to mount.
func (m *Mounts) Create(ctx context.Context) error {
	for v := range m.writes {
		if err := m.store.create(ctx, v); err != nil {
			return err
		}
	}
	return nil
}

// Measure walks the volumes, and returns the size of those that the instance can write to.
func (m *Mounts) Measure(ctx context.Context) (writable layer.Size) {
	for v, writes := range m.writes {
		size := m.store.measure(ctx, v)
		if writes {
			writable.Bytes += size.Bytes
			writable.Inodes += size.Inodes
		}
	}
	return writable
}

// Detach is for an instance that has no record any more. It deletes the copies that no instance mounts.
func (m *Mounts) Detach() {
	s := m.store
	s.mu.Lock()
	for v := range m.writes {
		delete(v.users, m.instance)
		v.released = time.Now()
		if v.group == "" && !v.stored && len(v.users) == 0 { // its only start failed
			delete(s.byKey, v.key)
		}
	}
	s.mu.Unlock()
	s.removeRetired(s.retireCopies())
}

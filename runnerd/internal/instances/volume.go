package instances

import (
	"context"
	"errors"
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	"skerry.internal/internal/linux/layer"
)

// volume is a directory that instances share: a group's scratch volume, or an agent's named one.
type volume struct {
	m *Manager
	// id stands for it in Layer.Instance.
	id, agent, name, dir string
	// identifying is held while a copy gets its ID.
	identifying sync.Mutex

	// The Manager's lock guards these. users has the instances that mount it, and whether they can write.
	users map[*Instance]bool
	last  measurement
	// stored is set for a named volume that has a directory.
	stored bool
	// released is when its last user was deleted, or when the daemon found it.
	released time.Time
}

// volumeRoot describes a volume as a root without an image, so that the layers' helper measures and removes it.
func volumeRoot(dir string) layer.Root {
	return layer.Root{Host: layer.Host{Method: layer.Copy}, Dir: dir}
}

// openVolume is volumeRoot with the runner's ids.
func (m *Manager) openVolume(ctx context.Context, dir string) (layer.Root, error) {
	host, err := m.cfg.Images.Host(ctx)
	root := volumeRoot(dir)
	root.IDs, root.IDCount, root.Shim = host.IDs, host.IDCount, m.cfg.Shim
	return root, err
}

// removeVolumes removes a volume, or a directory of them.
func (m *Manager) removeVolumes(ctx context.Context, dir string) error {
	if _, err := os.Lstat(dir); errors.Is(err, os.ErrNotExist) {
		return nil
	}
	root, err := m.openVolume(ctx, dir)
	if err != nil {
		return err
	}
	return root.Remove(ctx)
}

// allVolumes needs mu.
func (m *Manager) allVolumes() []*volume {
	all := slices.Collect(maps.Values(m.named))
	for _, g := range m.groups {
		all = slices.AppendSeq(all, maps.Values(g.volumes))
	}
	return all
}

// create leaves the files of a volume that exists.
func (v *volume) create(ctx context.Context) error {
	root, err := v.m.openVolume(ctx, v.dir)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(root.Dir, 0o700); err != nil {
		return err
	}
	_, err = root.Create(ctx)
	return err
}

// measure walks the volume and returns its size. After a failure, the earlier size stays.
func (v *volume) measure(ctx context.Context) size {
	now := measurement{at: time.Now()}
	root, err := v.m.openVolume(ctx, v.dir)
	if err == nil {
		now.Bytes, now.Entries, err = root.Usage(ctx)
	}
	if err != nil && ctx.Err() == nil && !errors.Is(err, os.ErrNotExist) {
		v.m.cfg.Log.WarnContext(ctx, "volume not measured", "volume", v.id, "err", err)
	}
	v.m.mu.Lock()
	defer v.m.mu.Unlock()
	if err == nil && now.at.After(v.last.at) {
		v.last = now
	}
	return v.last.size
}

// layer describes the volume to the meter and the brake. It needs the Manager's lock.
func (v *volume) layer() Layer {
	l := Layer{Instance: v.id, Agent: v.agent, Bytes: v.last.Bytes, Entries: v.last.Entries, Measured: v.last.at}
	var idleUntil []time.Time
	for x, writes := range v.users {
		if writes && x.run != nil && !x.run.stopping() {
			idleUntil = append(idleUntil, x.disk.at.Add(x.disk.idle))
		}
	}
	if len(idleUntil) == 0 {
		return l
	}
	l.Live = true
	if unchanged := slices.MinFunc(idleUntil, time.Time.Compare); unchanged.After(l.Measured) {
		l.Measured = unchanged
	}
	return l
}

// measureVolumes measures those of an earlier daemon, including the ones that no instance mounts.
func (m *Manager) measureVolumes() {
	seen := map[*group]bool{}
	for _, x := range m.where(func(x *Instance) bool { return x.group != nil }) {
		if seen[x.group] {
			continue
		}
		seen[x.group] = true
		entries, _ := os.ReadDir(x.group.dir("layer")) // most groups have none
		for _, e := range entries {
			x.update(func() { x.group.volume(e.Name()) })
		}
	}
	m.mu.Lock()
	all := m.allVolumes()
	m.mu.Unlock()
	for _, v := range all {
		v.measure(m.ctx)
	}
}

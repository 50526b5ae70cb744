package instances

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"time"

	"skerry.internal/internal/layer"
	"skerry.internal/runnerd/internal/groupspec"
)

// volume describes a scratch volume as a root without an image, so that the layers' helper measures
// and removes it. It has no ids yet. The directory has the name that removeOrphans expects.
func (g *group) volume(name string) layer.Root {
	return layer.Root{Host: layer.Host{Method: layer.Copy}, Dir: filepath.Join(g.dir("layer"), name)}
}

// openVolume is volume with the runner's ids.
func (g *group) openVolume(ctx context.Context, name string) (layer.Root, error) {
	host, err := g.m.cfg.Images.Host(ctx)
	root := g.volume(name)
	root.IDs, root.IDCount, root.Shim = host.IDs, host.IDCount, g.m.cfg.Shim
	return root, err
}

// createDirs makes what a new member needs of its group's directories.
func (s membership) createDirs(ctx context.Context, hostSystem bool) error {
	x, g := s.instance, s.instance.group
	switch {
	case hostSystem && len(x.Volumes) > 0: // the image is the snapshot of an instance without one
		return groupspec.NeedsImage("spec.scratch")
	case hostSystem && len(x.Status().Spec.Hosts) > 0:
		return groupspec.NeedsImage("spec.hosts")
	case g == nil:
		return nil
	}
	for _, name := range x.Volumes {
		root, err := g.openVolume(ctx, name)
		if err != nil {
			return err
		}
		if err := os.MkdirAll(root.Dir, 0o700); err != nil {
			return err
		}
		if _, err := root.Create(ctx); err != nil {
			return err
		}
	}
	return os.MkdirAll(g.dir("net"), 0o700)
}

func (g *group) removeVolumes(ctx context.Context) error {
	if _, err := os.Lstat(g.volume("").Dir); errors.Is(err, os.ErrNotExist) {
		return nil
	}
	all, err := g.openVolume(ctx, "")
	if err != nil {
		return err
	}
	return all.Remove(ctx)
}

// measure walks a volume and returns its size. After a failure, the earlier size stays.
func (g *group) measure(ctx context.Context, name string) size {
	now := measurement{at: time.Now()}
	root, err := g.openVolume(ctx, name)
	if err == nil {
		now.Bytes, now.Entries, err = root.Usage(ctx)
	}
	if err != nil && ctx.Err() == nil && !errors.Is(err, os.ErrNotExist) {
		g.m.cfg.Log.WarnContext(ctx, "scratch volume not measured", "group", g.id, "volume", name, "err", err)
	}
	g.m.mu.Lock()
	defer g.m.mu.Unlock()
	if err == nil && now.at.After(g.volumes[name].at) {
		g.volumes[name] = now
	}
	return g.volumes[name].size
}

// measureVolumes measures those of an earlier daemon, including the ones that no member mounts.
func (m *Manager) measureVolumes() {
	groups := map[*group]bool{}
	for _, x := range m.where(func(x *Instance) bool { return x.group != nil }) {
		groups[x.group] = true
	}
	for g := range groups {
		entries, _ := os.ReadDir(g.volume("").Dir) // most groups have none
		for _, e := range entries {
			g.measure(m.ctx, e.Name())
		}
	}
}

// measureScratch measures the instance's volumes, and returns the size of those that it can write to.
func (s membership) measureScratch(ctx context.Context) (writable size) {
	x := s.instance
	for _, name := range slices.Compact(slices.Sorted(slices.Values(x.Volumes))) {
		now := x.group.measure(ctx, name)
		x.update(func() {
			if s.writes(x.group.volumeID(name)) {
				writable = writable.plus(now)
			}
		})
	}
	return writable
}

// volumeID stands for a volume in Layer.Instance.
func (g *group) volumeID(name string) string { return g.id + "/" + name }

// writes reports whether the instance has a writable mount of a volume. It needs the Manager's lock.
func (s membership) writes(volumeID string) bool {
	x := s.instance
	for i, name := range x.Volumes {
		if x.group.volumeID(name) == volumeID && !x.Launch.Instance.Sandbox.Scratch[i].ReadOnly {
			return true
		}
	}
	return false
}

// layer describes a volume to the meter and the brake. It needs the Manager's lock.
func (g *group) layer(name string) Layer {
	last := g.volumes[name]
	l := Layer{Instance: g.volumeID(name), Agent: g.agent, Bytes: last.Bytes, Entries: last.Entries, Measured: last.at}
	var idleUntil []time.Time
	for _, x := range g.members {
		if x.run != nil && !x.run.stopping() && (membership{x}).writes(l.Instance) {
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

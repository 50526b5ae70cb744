package instances

import (
	"context"
	"slices"
	"time"

	"skerry.internal/runnerd/internal/groupspec"
	"skerry.internal/runnerd/internal/live"
	"skerry.internal/sandbox/supervisor"
)

// addMount needs the scratch volumes before the named ones.
func addMount(r *record, s groupspec.Scratch) {
	box := r.Launch.Instance.Sandbox
	mount := supervisor.Scratch{Path: s.Path, ReadOnly: s.ReadOnly, NoCopy: s.NoCopy, Label: s.Field}
	switch s.Kind {
	case groupspec.OfGroup:
		r.Volumes, box.Scratch = append(r.Volumes, s.Volume), append(box.Scratch, mount)
	case groupspec.Named:
		mount.Only, mount.OwnerOnly = s.Subpath, box.Profile.DockerDefaults
		r.Named, box.Scratch = append(r.Named, s.Volume), append(box.Scratch, mount)
	case groupspec.OfHost:
		mount.Dir = s.HostPath
		box.Binds.Mounts = append(box.Binds.Mounts, mount)
	case groupspec.Virtual:
		mount.Tmpfs, mount.Null = s.Tmpfs, s.Tmpfs == nil
		box.Virtual = append(box.Virtual, mount)
	case groupspec.Part:
		mount.Subpath = s.Subpath
		box.Parts = append(box.Parts, live.VolumePart{Volume: s.Volume, Mount: mount})
	}
}

// mounts is an instance's relation to its scratch volumes and named volumes.
type mounts struct{ x *Instance }

// attach follows membership.enter, and likewise sets the paths. It needs the Manager's lock.
func (s mounts) attach() {
	x := s.x
	var mounted []*volume
	for _, name := range x.Volumes {
		mounted = append(mounted, x.group.volume(name))
	}
	for _, name := range x.Named {
		mounted = append(mounted, NamedVolumes{x.m}.volume(x.agent, name))
	}
	for i, v := range mounted {
		mount := &x.Launch.Instance.Sandbox.Scratch[i]
		mount.Dir = volumeRoot(v.dir).Path()
		v.users[x] = v.users[x] || !mount.ReadOnly
		if !slices.Contains(x.volumes, v) {
			x.volumes = append(x.volumes, v)
		}
	}
}

// create makes the volumes that a new instance is the first to mount.
func (s mounts) create(ctx context.Context) error {
	for _, v := range s.x.volumes {
		if err := v.create(ctx); err != nil {
			return err
		}
		if err := (NamedVolumes{s.x.m}).persist(v); err != nil {
			return err
		}
	}
	return nil
}

// detach is for an instance that has no record any more. It needs the Manager's lock.
func (s mounts) detach() {
	for _, v := range s.x.volumes {
		delete(v.users, s.x)
		v.released = time.Now()
		if key := (agentKey{v.agent, v.name}); v.m.named[key] == v && !v.stored && len(v.users) == 0 { // its only start failed
			delete(v.m.named, key)
		}
	}
}

// measure measures the volumes, and returns the size of those that the instance can write to.
func (s mounts) measure(ctx context.Context) (writable size) {
	for _, v := range s.x.volumes {
		now := v.measure(ctx)
		s.x.update(func() {
			if v.users[s.x] {
				writable = writable.plus(now)
			}
		})
	}
	return writable
}

// writes reports whether the instance has a writable mount of a volume. It needs the Manager's lock.
func (s mounts) writes(volumeID string) bool {
	return slices.ContainsFunc(s.x.volumes, func(v *volume) bool { return v.id == volumeID && v.users[s.x] })
}

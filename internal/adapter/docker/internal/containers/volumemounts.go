package containers

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/volume"

	"skerry.internal/internal/adapter/docker/internal/protocol"
	"skerry.internal/internal/linux/tmpfs"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// impliedMounts returns those of --volumes-from and of the image. An earlier one takes precedence.
func (d *draft) impliedMounts() (all []mount.Mount, _ error) {
	for _, text := range slices.Backward(d.HostConfig.VolumesFrom) {
		name, mode, _ := strings.Cut(text, ":")
		other, err := d.t.find(name)
		if err != nil {
			return nil, err
		}
		r := other.get()
		if r.Format == 0 && len(r.Config.Volumes) > 0 {
			d.warn("--volumes-from cannot share the anonymous volumes of %s, which an earlier release created; create it again", r.Name)
		}
		d.Anonymous = append(d.Anonymous, r.Anonymous...)
		for _, m := range r.Mounts {
			options := &mount.VolumeOptions{NoCopy: len(r.Runs) > 0}
			if i := slices.IndexFunc(r.Mounted, func(own *skerryv1.InstanceMount) bool { return own.Path == m.Destination }); i >= 0 {
				options.Subpath = r.Mounted[i].Subpath
				m.Name = cmp.Or(r.Mounted[i].Image, m.Name)
			}
			if m.Type == mount.TypeImage {
				all = append(all, mount.Mount{Type: m.Type, Source: m.Name, Target: m.Destination, ImageOptions: &mount.ImageOptions{Subpath: options.Subpath}})
			} else if m.Type != mount.TypeTmpfs {
				all = append(all, mount.Mount{Type: m.Type, Source: cmp.Or(m.Name, m.Source), Target: m.Destination, ReadOnly: !m.RW || mode == "ro", VolumeOptions: options})
			}
		}
	}
	for _, target := range slices.Sorted(maps.Keys(d.Config.Volumes)) {
		all = append(all, mount.Mount{Type: mount.TypeVolume, Target: path.Join("/", target)})
	}
	return all, nil
}

// isReserved reports whether the sandbox allows no mount at a path.
func isReserved(target string) bool {
	top, _, _ := strings.Cut(target[1:], "/")
	return target == "/etc" || slices.Contains([]string{"dev", "proc", "sys", ".skerry"}, top)
}

// addVolume returns the volume's name.
func (d *draft) addVolume(m mount.Mount) (string, error) {
	options := cmp.Or(m.VolumeOptions, &mount.VolumeOptions{})
	driver := cmp.Or(options.DriverConfig, &mount.Driver{Name: d.HostConfig.VolumeDriver})
	if options.Subpath != "" && (m.Source == "" || !filepath.IsLocal(options.Subpath)) {
		return "", invalid("VolumeOptions.Subpath: %.200q is invalid; use a relative path in a volume that has a name", options.Subpath)
	}
	ensure := d.t.cfg.Volumes.Ensure
	if m.Source == "" {
		ensure = d.t.cfg.Volumes.CreateAnonymous
	}
	v, err := ensure(volume.CreateRequest{Name: m.Source, Labels: options.Labels, Driver: driver.Name, DriverOpts: driver.Options})
	if err != nil {
		return "", err
	}
	if m.Source == "" {
		d.Anonymous = append(d.Anonymous, v.Name)
	}
	d.Mounted = append(d.Mounted, &skerryv1.InstanceMount{Path: m.Target, ReadOnly: m.ReadOnly, NamedVolume: v.Name, Subpath: options.Subpath, NoCopy: options.NoCopy})
	return v.Name, nil
}

// removeAnonymous leaves the volumes that another container mounts.
func removeAnonymous(ctx context.Context, b *box) {
	r := b.get()
	for _, name := range r.Anonymous {
		if !r.mounts(name) || slices.ContainsFunc(b.t.VolumeUsers(name), func(id string) bool { return id != b.id }) {
			continue
		}
		if err := b.t.cfg.Volumes.Discard(ctx, name); err != nil {
			b.warn("anonymous volume not removed; use docker volume prune", err)
		}
	}
}

// tmpfsOptions returns those of either form, as --tmpfs has them.
func tmpfsOptions(m mount.Mount) string {
	o := m.TmpfsOptions
	if o == nil {
		return string(m.Consistency)
	}
	var all []string
	if o.SizeBytes != 0 {
		all = append(all, fmt.Sprint("size=", o.SizeBytes))
	}
	if o.Mode != 0 {
		all = append(all, fmt.Sprintf("mode=%o", uint32(o.Mode)))
	}
	for _, option := range o.Options {
		all = append(all, strings.Join(option, "="))
	}
	return strings.Join(all, ",")
}

func (d *draft) addTmpfs(m mount.Mount) error {
	text := tmpfsOptions(m)
	options, err := tmpfs.Parse(text)
	switch {
	case err != nil:
		return invalid("tmpfs at %.200s: %v; use size, mode, uid, gid, nr_inodes, exec or ro, such as size=64m,mode=700", m.Target, err)
	case m.Target == "/dev/shm": // which is one already
		d.HostConfig.ShmSize = cmp.Or(int64(options.Bytes), d.HostConfig.ShmSize)
	case isReserved(m.Target):
		d.warn("Skerry mounts no tmpfs at %.200s", m.Target)
	default:
		d.Mounted = append(d.Mounted, &skerryv1.InstanceMount{Path: m.Target, ReadOnly: m.ReadOnly, Tmpfs: true, TmpfsOptions: text})
	}
	return nil
}

func errReserved(target string) error {
	return protocol.Unsupported("a mount at "+target, "choose a path other than /etc, and outside /dev, /proc and /sys; --shm-size enlarges /dev/shm")
}

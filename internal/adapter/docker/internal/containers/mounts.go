package containers

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"

	"skerry.internal/internal/adapter/docker/internal/files"
	"skerry.internal/internal/adapter/docker/internal/hostmounts"
	"skerry.internal/internal/adapter/docker/internal/protocol"
	"skerry.internal/internal/adapter/docker/internal/vendors"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// addMounts decides for each mount whether it is copied, or mounted on the runner.
func (d *draft) addMounts(ctx context.Context) error {
	all, err := d.requestedMounts()
	if err != nil {
		return err
	}
	d.Format, d.Mounts = recordFormat, []container.MountPoint{}
	shared := sync.OnceValues(func() (*skerryv1.ListVolumesResponse, error) {
		return protocol.Call(ctx, d.t.cfg.API.Volumes.ListVolumes, &skerryv1.ListVolumesRequest{})
	})
	for _, m := range all {
		m.Target = path.Clean(m.Target)
		point := container.MountPoint{Type: m.Type, Destination: m.Target, RW: !m.ReadOnly, Mode: string(m.Consistency)}
		switch {
		case !path.IsAbs(m.Target) || m.Target == "/":
			err = invalid("invalid mount path %.200q: it must be absolute, and not /", m.Target)
		case d.mounts(m.Target):
			err = invalid("Duplicate mount point: %s", m.Target)
		case m.Type == mount.TypeTmpfs:
			err = d.addTmpfs(m)
		case isReserved(m.Target) && m.Source == "": // images with systemd have one at /sys/fs/cgroup
			d.t.cfg.Warn("Skerry mounts no anonymous volume at " + m.Target)
			continue
		case isReserved(m.Target):
			err = errReserved(m.Target)
		case m.Type == mount.TypeBind:
			point.Source, point.Propagation = m.Source, mount.PropagationRPrivate
			err = d.addBind(m, shared)
		case m.Type == mount.TypeVolume:
			point.Driver = "local"
			point.Name, err = d.addVolume(m)
		case m.Type == mount.TypeImage:
			point.Name, point.RW, point.Propagation = m.Source, false, mount.PropagationRPrivate
			err = addImageMount(ctx, d, m)
		default:
			err = protocol.Unsupported(fmt.Sprintf("mounts of the type %.64q", m.Type), "use bind, volume, image or tmpfs")
		}
		if err != nil {
			return err
		}
		d.Mounts = append(d.Mounts, point)
	}
	for target := range d.HostConfig.Tmpfs { // Docker does not list them
		d.Mounts = slices.DeleteFunc(d.Mounts, func(m container.MountPoint) bool { return m.Destination == path.Clean(target) })
	}
	return nil
}

// requestedMounts has the options of a short form in Consistency.
func (d *draft) requestedMounts() ([]mount.Mount, error) {
	all := slices.Clone(d.HostConfig.Mounts)
	for _, text := range d.HostConfig.Binds {
		m, err := parseBind(text)
		if err != nil {
			return nil, err
		}
		all = append(all, m)
	}
	for _, target := range slices.Sorted(maps.Keys(d.HostConfig.Tmpfs)) {
		all = append(all, mount.Mount{Type: mount.TypeTmpfs, Target: target, Consistency: mount.Consistency(d.HostConfig.Tmpfs[target])})
	}
	implied, err := d.impliedMounts()
	if err != nil {
		return nil, err
	}
	for _, m := range implied {
		if !slices.ContainsFunc(all, func(other mount.Mount) bool { return path.Clean(other.Target) == m.Target }) {
			all = append(all, m)
		}
	}
	return all, nil
}

// parseBind reads [SOURCE:]TARGET[:OPTIONS].
func parseBind(text string) (mount.Mount, error) {
	source, rest, hasSource := strings.Cut(text, ":")
	if !hasSource {
		return mount.Mount{Type: mount.TypeVolume, Target: text}, nil
	}
	target, mode, _ := strings.Cut(rest, ":")
	options := strings.Split(mode, ",")
	m := mount.Mount{Type: mount.TypeVolume, Source: source, Target: target, ReadOnly: slices.Contains(options, "ro"), Consistency: mount.Consistency(mode),
		BindOptions: &mount.BindOptions{CreateMountpoint: true}, VolumeOptions: &mount.VolumeOptions{NoCopy: slices.Contains(options, "nocopy")}}
	if path.IsAbs(source) {
		m.Type = mount.TypeBind
	}
	for _, option := range options {
		if slices.Contains(mount.Propagations, mount.Propagation(option)) {
			m.BindOptions.Propagation = mount.Propagation(option)
		} else if !slices.Contains([]string{"", "ro", "rw", "z", "Z", "nocopy", "consistent", "cached", "delegated"}, option) {
			return m, invalid("Binds: invalid mode: %.64s; use ro or rw", mode)
		}
	}
	return m, nil
}

func (d *draft) addBind(m mount.Mount, shared func() (*skerryv1.ListVolumesResponse, error)) error {
	info, statErr := os.Stat(m.Source)
	top, _, _ := strings.Cut(strings.TrimPrefix(path.Clean(m.Source), "/"), "/")
	switch {
	case !path.IsAbs(m.Source):
		return invalid("invalid mount path %.200q: it must be absolute", m.Source)
	case path.Clean(m.Source) == "/dev/null":
		d.Mounted = append(d.Mounted, &skerryv1.InstanceMount{Path: m.Target, NullDevice: true})
		return nil
	case vendors.IsDriverFile(m.Source, d.ChipKind) && (d.getsDriver() || info == nil):
		d.skipDriverBind(m)
		return nil
	case path.Base(m.Source) == "docker.sock" || statErr == nil && info.Mode()&os.ModeSocket != 0:
		return protocol.Unsupported("a mount of the Docker socket or another socket ("+m.Source+")", "start the other containers from the client")
	case top == "" || top == "proc" || top == "sys" || top == "dev" && !strings.HasPrefix(path.Clean(m.Source), "/dev/shm/"):
		return protocol.Unsupported("a mount of the host's "+m.Source, "bind an ordinary directory, or use --shm-size or --gpus")
	}
	if o := m.BindOptions; o != nil && o.Propagation != "" && !strings.HasSuffix(string(o.Propagation), "private") {
		d.warn("Skerry does not apply the bind propagation %.64s", o.Propagation)
	}
	if _, err := resolveSource(m.Source); err != nil {
		return err
	}
	list, err := shared()
	if err != nil {
		return err
	}
	if errors.Is(statErr, os.ErrNotExist) && m.BindOptions != nil && m.BindOptions.CreateMountpoint && !vendors.IsInstallation(m.Source) {
		statErr = os.MkdirAll(m.Source, 0o755)
	}
	return d.chooseBind(m, inVolume(list.Volumes, m), statErr)
}

// skipDriverBind leaves the files to the lease. The client's would not match the runner's kernel driver.
func (d *draft) skipDriverBind(m mount.Mount) {
	switch {
	case !d.getsDriver():
		d.warn("%s is not mounted, because only a container with chips gets the runner's driver", m.Source)
	case !vendors.IsDriverFile(m.Target, d.ChipKind):
		d.warn("%s is not mounted at %s; the driver's files have the same paths as on the runner", m.Source, m.Target)
	default:
		d.logOnly("%s is not mounted from this host; a container with chips gets the runner's driver", m.Source)
	}
}

// chooseBind prefers a host path, which the runner may yet refuse. This host need not have a part of a volume.
func (d *draft) chooseBind(m mount.Mount, part *skerryv1.InstanceMount, statErr error) error {
	policy, source := d.t.cfg.Binds, filepath.Clean(m.Source)
	switch {
	case part != nil && part.ReadOnly && !m.ReadOnly:
		d.warn("The volume %s is read-only, and so is a bind mount from it", part.Volume)
		d.Mounted = append(d.Mounted, part)
	case statErr == nil && policy.Mode != hostmounts.Copy:
		d.Mounted = append(d.Mounted, &skerryv1.InstanceMount{Path: m.Target, ReadOnly: m.ReadOnly, HostPath: source})
	case part != nil:
		d.Mounted = append(d.Mounted, part)
	case statErr != nil:
		return invalid("bind source path does not exist or cannot be read: %v", statErr)
	default:
		policy.Say("copied", "--binds or SKERRY_DOCKER_BINDS is copy", source)
		d.Binds = append(d.Binds, files.Bind{Source: source, Target: m.Target, ReadOnly: m.ReadOnly})
	}
	return nil
}

// inVolume returns nil unless a bind's source is in a volume. It prefers a writable one.
func inVolume(shared []*skerryv1.Volume, m mount.Mount) (found *skerryv1.InstanceMount) {
	source := resolved(m.Source)
	for _, v := range shared {
		rest, err := filepath.Rel(resolved(v.Path), source)
		if v.Path != "" && err == nil && filepath.IsLocal(rest) && (found == nil || v.Writable) {
			found = &skerryv1.InstanceMount{Path: m.Target, ReadOnly: m.ReadOnly || !v.Writable, Volume: v.Name, Subpath: filepath.ToSlash(rest)}
		}
	}
	return found
}

func resolved(name string) string {
	target, _ := filepath.EvalSymlinks(name) // "" if this host lacks it
	return cmp.Or(target, name)
}

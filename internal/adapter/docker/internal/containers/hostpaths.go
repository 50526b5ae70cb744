package containers

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"

	"github.com/moby/moby/api/types/mount"

	"skerry.internal/internal/adapter/docker/internal/files"
	"skerry.internal/internal/adapter/docker/internal/hostmounts"
	"skerry.internal/internal/adapter/docker/internal/protocol"
	"skerry.internal/internal/adapter/docker/internal/records"
	"skerry.internal/internal/linux/hostbind"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// hostPaths are a container's bind mounts that the runner mounts from its own host.
type hostPaths struct{ b *box }

// firstHostPath returns "" if there is none.
func (r *record) firstHostPath() string {
	for _, m := range r.Mounted {
		if m.HostPath != "" {
			return m.HostPath
		}
	}
	return ""
}

// allow precedes each start. Like Docker, it creates the source of a -v again.
func (h hostPaths) allow() error {
	r := h.b.get()
	if r.firstHostPath() == "" {
		return nil
	}
	for _, text := range r.HostConfig.Binds {
		bind, _ := parseBind(text) // it was checked at the creation
		source := filepath.Clean(bind.Source)
		if slices.ContainsFunc(r.Mounted, func(m *skerryv1.InstanceMount) bool { return m.HostPath == source }) {
			if err := h.recreate(source); err != nil {
				return err
			}
		}
	}
	return h.b.t.cfg.Binds.Allow(h.b.id, instance(h).key(), r.Mounted)
}

// recreate makes a source that is missing. Allow reports a failure.
func (h hostPaths) recreate(source string) error {
	if _, err := os.Lstat(source); !errors.Is(err, os.ErrNotExist) {
		return nil
	}
	_ = os.MkdirAll(source, 0o755)
	return links(h).begin(forMain)
}

// refresh lets the client find the results that another host has just written.
func (h hostPaths) refresh() {
	for _, m := range h.b.get().Mounted {
		if m.HostPath != "" && !m.ReadOnly {
			hostbind.Refresh(m.HostPath)
		}
	}
}

// untilAccepted repeats the creation of the instance, each time without the host paths that were refused.
func (h hostPaths) untilAccepted(ctx context.Context, create func() (*skerryv1.Instance, error)) (in *skerryv1.Instance, err error) {
	for {
		r := h.b.get()
		if err = h.allow(); err == nil {
			in, err = create()
		}
		if source := r.firstHostPath(); err == nil && source != "" {
			h.b.t.cfg.Binds.Say("mounted", "the runner has the same files", source)
		}
		refusal := hostmounts.RefusalOf(err, r.Mounted)
		if refusal == nil {
			return in, err
		}
		if err := h.replace(ctx, refusal); err != nil {
			return nil, err
		}
	}
}

// replace uses a volume that has the source, or else a copy.
func (h hostPaths) replace(ctx context.Context, refusal *hostmounts.Refusal) error {
	cfg, r := h.b.t.cfg, h.b.get()
	list, err := protocol.Call(ctx, cfg.API.Volumes.ListVolumes, &skerryv1.ListVolumesRequest{})
	if err != nil {
		return err
	}
	var mounted []*skerryv1.InstanceMount
	copied := slices.Clone(r.Binds)
	for _, m := range r.Mounted {
		if m.HostPath == "" || refusal.Mount != nil && refusal.Mount != m {
			mounted = append(mounted, m)
			continue
		}
		switch part := inVolume(list.Volumes, mount.Mount{Source: m.HostPath, Target: m.Path, ReadOnly: m.ReadOnly}); {
		case part != nil:
			cfg.Binds.Say("mounted from a volume, without your rights", refusal.Why, m.HostPath)
			mounted = append(mounted, part)
		case refusal.NoCopy:
			return invalid("%v", refusal)
		case cfg.Binds.Mode == hostmounts.Mount:
			return invalid("%v. With --binds auto, skerry docker makes a copy instead", refusal)
		default:
			cfg.Binds.Say("copied", refusal.Why, m.HostPath)
			copied = append(copied, files.Bind{Source: m.HostPath, Target: m.Path, ReadOnly: m.ReadOnly, WhyCopied: refusal.Why})
		}
	}
	h.b.update(func(r *record) { r.Mounted, r.Binds = mounted, copied })
	return nil
}

// Revoke removes the grants of the containers in a Config.Dir.
func Revoke(dir string) {
	all, _ := records.Dir[record](dir).All() // Kept reports a failure
	for _, r := range all {
		hostmounts.GrantOf(r.ID).Remove()
	}
}

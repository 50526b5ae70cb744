package containers

import (
	"context"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"skerry.internal/internal/adapter/docker/internal/files"
)

// recordFormat is that of new containers. In format 0, copies, anonymous volumes and
// tmpfs mounts are ordinary directories of the instance.
const recordFormat = 1

// bindsFile has the state of the copies in format 0.
func (b *box) bindsFile() string { return filepath.Join(b.t.cfg.Dir, b.id+".binds") }

func (r *record) mayHaveChanges() bool {
	unfinished := r.live() || r.Ending || r.Uncopied != nil || r.StartKey != ""
	return unfinished && slices.ContainsFunc(r.Binds, func(bind files.Bind) bool { return !bind.ReadOnly })
}

// adopt continues the copies of an instance in format 0.
func adopt(b *box) error {
	r := b.get()
	if r.Format > 0 || !r.Requested || len(r.Binds) == 0 {
		return nil
	}
	targets := r.targets()
	for dir := range r.Config.Volumes {
		dir = path.Join("/", dir)
		if !slices.ContainsFunc(r.Binds, func(bind files.Bind) bool { return strings.HasPrefix(bind.Target, dir+"/") }) {
			targets = append(targets, dir)
		}
	}
	return b.t.copies.Adopt(b.id, b.bindsFile(), files.Layout{Binds: r.Binds, Targets: targets}, r.live() || r.mayHaveChanges())
}

// upgrade decides again about the mounts of a container that has no instance.
func upgrade(ctx context.Context, b *box) error {
	d := &draft{t: b.t, record: *b.get()}
	if d.Format == recordFormat {
		return nil
	}
	d.Binds, d.Mounted = nil, nil
	if err := d.addMounts(ctx); err != nil {
		return err
	}
	b.update(func(r *record) {
		r.Format, r.Mounts, r.Binds, r.Mounted, r.Anonymous = d.Format, d.Mounts, d.Binds, d.Mounted, d.Anonymous
	})
	return b.t.copies.Remove(b.id)
}

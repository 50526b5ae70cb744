package containers

import (
	"errors"
	"path/filepath"
	"slices"
	"time"

	"github.com/moby/moby/api/types/mount"

	"skerry.internal/internal/adapter/docker/internal/bindlinks"
	"skerry.internal/internal/adapter/docker/internal/files"
)

// links guards the sources of a container's bind mounts against the symlinks of containers.
type links struct{ b *box }

// resolveSource refuses a source that a container has redirected.
func resolveSource(source string) (bindlinks.Resolved, error) {
	resolved, err := bindlinks.Resolve(filepath.Clean(source))
	if _, planted := errors.AsType[*bindlinks.PlantedError](err); planted {
		return resolved, invalid("%v", err)
	}
	return resolved, err
}

// begin precedes each boot of the instance, and end must follow its stop. A copy that exists follows
// no link, so docker cp can still get its files.
func (l links) begin(why purpose) error {
	r := l.b.get()
	var followed []bindlinks.Resolved
	var writable []string
	for _, m := range r.Mounts {
		if m.Type != mount.TypeBind {
			continue
		}
		source, err := resolveSource(m.Source)
		copied := slices.ContainsFunc(r.Binds, func(bind files.Bind) bool { return bind.Target == m.Destination })
		if err != nil && copied && why == forFiles && r.Instance != "" {
			continue
		}
		if err != nil {
			return err
		}
		followed = append(followed, source)
		if m.RW {
			writable = append(writable, source.Path)
		}
	}
	return l.open(time.Now(), writable, followed)
}

func (l links) open(from time.Time, writable []string, followed []bindlinks.Resolved) error {
	if len(writable) == 0 {
		return nil
	}
	inodes, err := bindlinks.Open(l.b.id, from, writable, followed)
	l.b.update(func(r *record) {
		r.Writes = slices.Compact(slices.Sorted(slices.Values(slices.Concat(r.Writes, inodes))))
	})
	return err
}

// beginCopyBack is begin for the listener's own writes, which go where the copies came from.
func (l links) beginCopyBack() error {
	return l.open(time.Now(), l.b.t.copies.Writable(l.b.id), nil)
}

func (l links) end() { l.endAt(time.Now()) }

func (l links) endAt(at time.Time) {
	if err := bindlinks.Close(l.b.id, at, l.b.get().Writes); err != nil {
		l.b.warn("end of the bind mounts not recorded; new links in them are refused as sources", err)
	}
}

// adopt logs the runs of a container that an earlier release has started.
func (l links) adopt() {
	r := l.b.get()
	if r.Writes != nil || !r.Requested {
		return
	}
	var writable []string
	for _, m := range r.Mounts {
		if m.Type == mount.TypeBind && m.RW {
			writable = append(writable, resolved(m.Source))
		}
	}
	if err := l.open(r.Created, writable, nil); err != nil {
		l.b.warn("bind mounts not recorded", err)
	}
	if !r.live() {
		l.endAt(slices.MaxFunc([]time.Time{r.Created, r.Finished.Add(copyBackTime)}, time.Time.Compare))
	}
}

// copyBackTime stands for the time from a run's end to the last write, which earlier releases did not store.
const copyBackTime = time.Minute

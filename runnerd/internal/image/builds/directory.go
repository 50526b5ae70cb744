package builds

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"skerry.internal/internal/api/buildrecord"
	"skerry.internal/internal/base/atomicfile"
	"skerry.internal/proto/ids"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// directory has one agent's records, which are named by their ids. It is valid while its shard is locked.
type directory struct {
	path   string
	open   map[string]*record
	opened time.Time
}

// ids lists the builds, oldest first.
func (d directory) ids() (all []string, _ error) {
	entries, err := os.ReadDir(d.path)
	for _, e := range entries {
		if _, err := ids.Parse(buildrecord.IDKind, e.Name()); err == nil {
			all = append(all, e.Name())
		}
	}
	return all, ignoreMissing(err)
}

func (d directory) create(b *skerryv1.Build, builder string) error {
	if err := os.MkdirAll(d.path, 0o700); err != nil {
		return err
	}
	if err := atomicfile.SyncDir(filepath.Dir(d.path)); err != nil {
		return err
	}
	r := newRecord(filepath.Join(d.path, b.GetId()), time.Now())
	if err := r.save(b, builder); err != nil {
		return err
	}
	d.remember(r)
	return nil
}

// load returns fs.ErrNotExist for a build that is unknown or damaged.
func (d directory) load(id string) (*record, error) {
	if _, err := ids.Parse(buildrecord.IDKind, id); err != nil {
		return nil, fs.ErrNotExist
	}
	path := filepath.Join(d.path, id)
	r := d.open[path]
	if r == nil {
		r = newRecord(path, d.opened)
		if err := r.read(); err != nil {
			return nil, err
		}
	}
	r.expire()
	d.remember(r)
	return r, nil
}

// remember keeps a record in memory until its result is on disk.
func (d directory) remember(r *record) {
	if r.unsaved {
		_ = r.save(r.build, r.builder) // the next use tries again
	}
	if r.finished() && !r.unsaved {
		delete(d.open, r.path)
	} else {
		d.open[r.path] = r
	}
}

// remove deletes the log first, so that a crash leaves none without a record.
func (d directory) remove(id string) error {
	path := filepath.Join(d.path, id)
	delete(d.open, path)
	if err := os.RemoveAll(path + logSuffix); err != nil {
		return err
	}
	return os.Remove(path)
}

func ignoreMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

package builds

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"skerry.internal/proto/problem"
)

const (
	// keep is how long a finished build stays.
	keep       = 7 * 24 * time.Hour
	sweepEvery = time.Hour
)

// limits apply to each agent.
type limits struct {
	builds int
	bytes  int64
}

// Sweep removes old builds. It does nothing within an hour of its last run. Only one goroutine may call it.
func (s *Store) Sweep() error {
	if time.Since(s.swept) < sweepEvery {
		return nil
	}
	s.swept = time.Now()
	agents, err := os.ReadDir(s.dir)
	errs := []error{ignoreMissing(err)}
	for _, agent := range agents {
		errs = append(errs, s.with(agent.Name(), directory.sweep))
	}
	return errors.Join(errs...)
}

func (d directory) sweep() error {
	all, err := d.ids()
	if err != nil {
		return err
	}
	if len(all) == 0 {
		return os.RemoveAll(d.path)
	}
	for _, id := range all {
		if _, err := d.evict(id, keep); err != nil {
			return err
		}
	}
	return nil
}

// makeSpace evicts the oldest builds until another one is within the limits.
func (d directory) makeSpace(most limits) error {
	all, err := d.ids()
	if err != nil {
		return err
	}
	used := limits{builds: len(all)}
	for _, id := range all {
		used.bytes += d.size(id)
	}
	for ; used.builds >= most.builds || used.bytes >= most.bytes; all = all[1:] {
		if len(all) == 0 {
			return problem.Limit("", fmt.Sprintf("%d unfinished builds or %d MiB of their logs", most.builds, most.bytes>>20), "wait for your builds, or delete some")
		}
		size := d.size(all[0])
		gone, err := d.evict(all[0], 0)
		if err != nil {
			return err
		}
		if gone {
			used.builds--
			used.bytes -= size
		}
	}
	return nil
}

// evict removes a build that is damaged, or finished at least age ago.
func (d directory) evict(id string, age time.Duration) (bool, error) {
	r, err := d.load(id)
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return false, err
	case !r.finished() || max(time.Since(r.build.GetFinished().AsTime()), 0) < age:
		return false, nil
	}
	return true, d.remove(id)
}

func (d directory) size(id string) (bytes int64) {
	for _, name := range []string{id, id + logSuffix} {
		if info, err := os.Stat(filepath.Join(d.path, name)); err == nil {
			bytes += info.Size()
		}
	}
	return bytes
}

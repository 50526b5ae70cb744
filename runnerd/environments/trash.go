package environments

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"skerry.internal/cas"
	"skerry.internal/internal/base/gate"
)

// trash removes directories in the background: what a package tool unpacks takes
// longer to remove than to install.
type trash struct {
	dir string
	log *slog.Logger
	// tasks starts nothing after close. The next daemon removes what is then left in dir.
	tasks gate.Gate

	removed atomic.Bool
	stop    context.CancelFunc
}

// newTrash goes on with what an earlier daemon left in dir.
func newTrash(dir string, log *slog.Logger) *trash {
	t := &trash{dir: dir, log: log, stop: func() {}}
	left, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		log.Warn("what changes of environments left is not removed", "err", err)
	}
	for _, e := range left {
		t.tasks.Go(func() { t.remove(filepath.Join(dir, e.Name())) })
	}
	return t
}

// take takes a directory from its place at once. It is no error when there is none.
func (t *trash) take(path string) error { return t.takeAfter(path, func(string) {}) }

// takeAfter is take with a last use of the directory, in the background. use is called
// once, with a path that may not exist.
func (t *trash) takeAfter(path string, use func(moved string)) error {
	if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) {
		use(path)
		return nil
	}
	var place string
	err := os.MkdirAll(t.dir, 0o700)
	if err == nil {
		place, err = os.MkdirTemp(t.dir, "")
	}
	if err != nil {
		use(path)
		return err
	}
	moved := filepath.Join(place, "gone")
	err = os.Rename(path, moved)
	started := t.tasks.Go(func() {
		use(moved)
		t.remove(place)
	})
	if !started {
		use(moved)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil { // its owner may have closed it
		return cas.RemoveTree(path)
	}
	return nil
}

func (t *trash) remove(path string) {
	defer t.removed.Store(true)
	if err := cas.RemoveTree(path); err != nil {
		t.log.Warn("what a change of an environment left is not removed; the next start tries again", "err", err)
	}
}

// afterwards calls prune in each minute in which something was removed, and in the
// first one.
func (t *trash) afterwards(prune func(context.Context) error) {
	ctx, stop := context.WithCancel(context.Background())
	t.stop = stop
	t.removed.Store(true)
	t.tasks.Go(func() {
		for {
			select {
			case <-ctx.Done():
				return
			case <-time.After(time.Minute):
			}
			if !t.removed.Swap(false) {
				continue
			}
			if err := prune(ctx); err != nil && ctx.Err() == nil {
				t.log.Warn("unused environment files not removed", "err", err)
			}
		}
	})
}

// close waits for what is being removed.
func (t *trash) close() {
	t.stop()
	t.tasks.Close()
}

package environments

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"skerry.internal/cas"
	"skerry.internal/runnerd/internal/disk/cleaners"
)

// shownTree is what is known of a revision's published directory.
type shownTree struct {
	files cleaners.Tree
	// lost is when it was last found incomplete. The revision's lock guards it.
	lost time.Time
}

// Lost reports whether a revision's directory has lost files since a time, as to a scratch cleaner.
func (p *Prefixes) Lost(ctx context.Context, id string, since time.Time) bool {
	defer p.lock(id)()
	return p.dropIncomplete(ctx, id).After(since)
}

// dropIncomplete removes a directory that lacks files, so that it is restored. It returns when that last
// happened, and needs the revision's lock.
func (p *Prefixes) dropIncomplete(ctx context.Context, id string) time.Time {
	value, _ := p.shown.LoadOrStore(id, &shownTree{})
	t, dir := value.(*shownTree), p.treePath(id)
	if _, err := os.Lstat(dir); err != nil || p.interims.shown(id, false) {
		return t.lost
	}
	ok, err := t.files.Intact(&p.watcher, func(s *cleaners.Seal) (bool, error) { return p.complete(ctx, s, id) })
	if !ok && err == nil {
		p.log.ErrorContext(ctx, "an environment has lost files; exclude data_dir from scratch cleaners", "revision", id)
		t.lost, err = time.Now(), errors.Join(p.trash.take(dir), p.builds.drop(id))
	}
	if err != nil {
		p.log.WarnContext(ctx, "an environment's files were not checked", "revision", id, "err", err)
	}
	return t.lost
}

// complete compares the number of entries in each directory with the store.
func (p *Prefixes) complete(ctx context.Context, s *cleaners.Seal, id string) (bool, error) {
	rev, err := Records{p.journal}.Revision(ctx, id)
	if err != nil {
		return false, err
	}
	tree, err := cas.ParseDigest(rev.Digest)
	if err != nil {
		return false, err
	}
	stored := map[string]int{}
	err = p.store.Walk(ctx, tree, "", func(path string, e cas.Entry) error {
		stored[filepath.Dir(path)]++
		if e.Type == cas.TypeDir && e.Mode&0o500 != 0o500 { // only root could list it
			return fs.SkipDir
		}
		return nil
	})
	if err != nil {
		return false, err
	}
	for dir, want := range stored {
		if entries, err := s.List(filepath.Join(p.treePath(id), dir)); len(entries) < want {
			return false, err
		}
	}
	return true, nil
}

// dropTree removes a revision's published directory.
func (p *Prefixes) dropTree(id string) error {
	if t, ok := p.shown.LoadAndDelete(id); ok {
		t.(*shownTree).files.Rest()
	}
	return p.trash.take(p.treePath(id))
}

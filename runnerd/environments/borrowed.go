package environments

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"skerry.internal/cas"
	"skerry.internal/runnerd/workspace"
)

// borrowedDir has AGENT@DIGEST/tree for each prefix that ranks use and another runner has the records of.
// The time of the outer directory is that of the last use.
const borrowedDir = ".borrowed"

// Borrow returns a read-only prefix with a tree's files for w's agent. It calls fetch if the store must have the tree.
func (p *Prefixes) Borrow(ctx context.Context, w *workspace.Workspace, tree cas.Digest, fetch func() error) (string, error) {
	name := w.Agent + "@" + strings.TrimPrefix(tree.String(), "sha256:")
	defer p.lock(name)()
	dir := filepath.Join(p.dir, borrowedDir, name)
	prefix := filepath.Join(dir, "tree")
	if err := os.MkdirAll(dir, 0o711); err != nil {
		return "", err
	}
	if _, err := os.Lstat(prefix); err != nil {
		if err := fetch(); err != nil {
			return "", err
		}
		if err := p.writeShared(ctx, w, tree, prefix, ""); err != nil {
			return "", err
		}
	}
	return prefix, errors.Join(os.Chmod(prefix, 0o700), os.Chtimes(dir, time.Now(), time.Now()))
}

// DropBorrowed removes the results of Borrow that match and that no execution uses.
func (p *Prefixes) DropBorrowed(match func(agent string, used time.Time) bool) error {
	entries, err := os.ReadDir(filepath.Join(p.dir, borrowedDir))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, e := range entries {
		unlock := p.lock(e.Name())
		agent, _, _ := strings.Cut(e.Name(), "@")
		dir := filepath.Join(p.dir, borrowedDir, e.Name())
		if info, missing := os.Lstat(dir); missing == nil && match(agent, info.ModTime()) && !p.engine.Uses(filepath.Join(dir, "tree")) {
			err = errors.Join(err, p.trash.take(dir))
		}
		unlock()
	}
	return err
}

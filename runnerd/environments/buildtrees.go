package environments

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"

	"skerry.internal/cas"
	"skerry.internal/envmgr"
)

// buildTrees keeps the private, writable directory in which a revision was built, so
// that the next change need not copy the prefix. It is a cache: every failure just
// causes that copy.
//
// REVISION/build holds the tree, the channel index, and a file with their size that
// marks the entry as complete.
type buildTrees struct {
	dir   string
	store *cas.Store
	trash *trash
	limit int64 // bytes; the newest entry may exceed it

	mu sync.Mutex
}

func (b *buildTrees) entry(revision string) string { return filepath.Join(b.dir, revision, "build") }

// moveTree moves a tree and the index beside it, if any, into a directory.
func moveTree(tree, to string) bool {
	if os.Rename(tree, to+"/tree") != nil {
		return false
	}
	_ = os.Rename(filepath.Join(filepath.Dir(tree), envmgr.IndexDir), filepath.Join(to, envmgr.IndexDir))
	return true
}

// take gives the build tree of parent to revision, and reports whether it had one.
func (b *buildTrees) take(ctx context.Context, parent, revision string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if os.Remove(b.entry(parent)+"/size") != nil || !moveTree(b.entry(parent)+"/tree", filepath.Join(b.dir, revision)) {
		return false
	}
	b.store.MoveStatCache(ctx, parent, revision)
	return true
}

// put moves the private tree of revision from into the entry of revision to, which
// has the same content. The entry cannot be taken before offer.
func (b *buildTrees) put(ctx context.Context, tree, from, to string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.limit == 0 || b.trash.take(b.entry(to)) != nil || os.Mkdir(b.entry(to), 0o700) != nil || !moveTree(tree, b.entry(to)) {
		return false
	}
	b.store.MoveStatCache(ctx, from, to)
	return true
}

// offer completes an entry whose files are durable, and evicts the oldest ones.
func (b *buildTrees) offer(revision string, bytes int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	bytes += sizeOf(filepath.Join(b.entry(revision), envmgr.IndexDir))
	_ = os.WriteFile(b.entry(revision)+"/size", strconv.AppendInt(nil, bytes, 10), 0o600)
	all, _ := os.ReadDir(b.dir) // ids sort by time
	for _, e := range slices.Backward(all) {
		text, err := os.ReadFile(b.entry(e.Name()) + "/size")
		if err != nil || e.Name() == revision {
			continue
		}
		size, err := strconv.ParseInt(string(text), 10, 64)
		if bytes += size; err != nil || bytes > b.limit {
			_ = b.trash.take(b.entry(e.Name()))
		}
	}
}

func (b *buildTrees) drop(revision string) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.trash.take(b.entry(revision))
}

// sizeOf sums the sizes of the readable files below dir. It follows no symlink.
func sizeOf(dir string) (bytes int64) {
	_ = filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		if err == nil {
			bytes += info.Size()
		}
		return nil
	})
	return bytes
}

// writable returns the permissions that a change needs. A package may have removed them.
func writable(x cas.Entry) uint32 {
	switch x.Type {
	case cas.TypeDir:
		return 0o700
	case cas.TypeFile:
		return 0o600
	default:
		return 0
	}
}

// addModes adds permissions to the entries of dir, a private copy of tree.
func addModes(ctx context.Context, store *cas.Store, tree cas.Digest, dir string, needed func(cas.Entry) uint32) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer func() { _ = root.Close() }()
	return store.Walk(ctx, tree, "", func(path string, x cas.Entry) error {
		if mode := x.Mode | needed(x); mode != x.Mode {
			return root.Chmod(path, fs.FileMode(mode))
		}
		return nil
	})
}

// sameContent reports whether two trees differ in timestamps at most.
func sameContent(ctx context.Context, store *cas.Store, a, b cas.Digest) bool {
	return store.Diff(ctx, a, b, func(cas.Change) error { return errors.New("the trees differ") }) == nil
}

package recipe

import (
	"context"
	"os"
	"syscall"
	"time"

	"skerry.internal/cas"
	"skerry.internal/runnerd/workspace"
)

const (
	// clockSlack allows for file times, which come from a coarse clock.
	clockSlack = 20 * time.Millisecond
	// secondsSlack does so on a file system that stores whole seconds.
	secondsSlack = 2 * time.Second
)

// unchangedSince returns a time from which the file in the workspace's directory has had this
// content, or zero. It reads the inode's change time, which no program can set.
func unchangedSince(ctx context.Context, store *cas.Store, w *workspace.Workspace, path, digest string) time.Time {
	committed, err := store.Lookup(ctx, w.Head().Tree, path)
	if err != nil || committed.Digest.String() != digest {
		return time.Time{}
	}
	root, err := os.OpenRoot(w.Tree())
	if err != nil {
		return time.Time{}
	}
	defer func() { _ = root.Close() }()
	info, err := root.Lstat(path)
	if err != nil || info.Size() != committed.Size || !info.ModTime().Equal(committed.MTime) {
		return time.Time{}
	}
	stat, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return time.Time{}
	}
	changed := time.Unix(stat.Ctim.Unix())
	if changed.Nanosecond() == 0 {
		return changed.Add(secondsSlack)
	}
	return changed.Add(clockSlack)
}

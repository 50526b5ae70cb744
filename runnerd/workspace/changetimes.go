package workspace

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"skerry.internal/cas"
	"skerry.internal/internal/base/atomicfile"
	"skerry.internal/runnerd/internal/files/extras"
)

const (
	// clockSlack allows for file times, which come from a coarse clock.
	clockSlack = 20 * time.Millisecond
	// secondsSlack does so on a file system that stores whole seconds.
	secondsSlack = 2 * time.Second

	// changeTimesName is the file beside the tree with the change times that came with the workspace. It is
	// written after the restore, so an inode that is newer than this file has changed since.
	changeTimesName = "changetimes.json"
	// maxChangeTimes and maxTimedPath limit the files whose change times follow a move, and the bytes of their paths.
	maxChangeTimes = 10_000
	maxTimedPath   = 1024
)

var errEnoughPaths = errors.New("enough paths")

// UnchangedSince returns a time from which a file in the directory has had its committed content, or zero.
// It reads the inode's change time, which no program can set.
func (w *Workspace) UnchangedSince(ctx context.Context, path string) time.Time {
	times, err := w.openChangeTimes()
	if err != nil {
		return time.Time{}
	}
	defer times.close()
	committed, err := times.store.Lookup(ctx, times.head, path)
	if err != nil {
		return time.Time{}
	}
	return times.of(path, committed)
}

// changeTimes reads the change times of a workspace's files.
type changeTimes struct {
	store *cas.Store
	head  cas.Digest
	root  *os.Root
	// brought has the times from the previous runner, by path. arrived is the end of the restore.
	brought map[string]time.Time
	arrived time.Time
	// listings has the entries of the head's directories that have been read, by path and name.
	listings map[string]map[string]cas.Entry
}

func (w *Workspace) openChangeTimes() (*changeTimes, error) {
	root, err := os.OpenRoot(w.Tree())
	if err != nil {
		return nil, err
	}
	c := &changeTimes{store: w.manager.store, head: w.Head().Tree, root: root, brought: map[string]time.Time{}, listings: map[string]map[string]cas.Entry{}}
	info, statErr := os.Stat(w.changeTimesFile())
	data, _ := os.ReadFile(w.changeTimesFile())
	set, err := extras.Decode(data)
	if statErr != nil || err != nil {
		return c, nil //nolint:nilerr // a missing or damaged file leaves the inodes' times
	}
	c.arrived = info.ModTime()
	for _, t := range set.ChangeTimes {
		c.brought[string(t.Path)] = time.Unix(0, t.UnixNano)
	}
	return c, nil
}

func (c *changeTimes) close() { _ = c.root.Close() }

// entry is Store.Lookup for many clean paths, because it reads each directory only once.
func (c *changeTimes) entry(ctx context.Context, path string) (_ cas.Entry, found bool) {
	if path == "." {
		return cas.Entry{Type: cas.TypeDir, Digest: c.head}, true
	}
	dir := filepath.Dir(path)
	listing, isRead := c.listings[dir]
	if !isRead {
		listing = c.list(ctx, dir)
		c.listings[dir] = listing
	}
	entry, found := listing[filepath.Base(path)]
	return entry, found
}

// list returns nil if the head has no readable directory at a path.
func (c *changeTimes) list(ctx context.Context, path string) map[string]cas.Entry {
	entry, found := c.entry(ctx, path)
	if !found || entry.Type != cas.TypeDir {
		return nil
	}
	dir, err := c.store.ReadDir(ctx, entry.Digest)
	if err != nil {
		return nil
	}
	listing := make(map[string]cas.Entry, len(dir.Entries))
	for _, e := range dir.Entries {
		listing[e.Name] = e
	}
	return listing
}

func (c *changeTimes) of(path string, committed cas.Entry) time.Time {
	info, err := c.root.Lstat(path)
	if err != nil || info.Size() != committed.Size || !info.ModTime().Equal(committed.MTime) {
		return time.Time{}
	}
	stat, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return time.Time{}
	}
	changed := time.Unix(stat.Ctim.Unix())
	if earlier, ok := c.brought[path]; ok && !changed.After(c.arrived) {
		return earlier
	}
	if changed.Nanosecond() == 0 {
		return changed.Add(secondsSlack)
	}
	return changed.Add(clockSlack)
}

// changeTimesToCarry returns the times of the files that were committed while several writers ran.
// Only these times can tell a file's author from the other writers, and a restore resets them.
func (w *Workspace) changeTimesToCarry(ctx context.Context) (carried []extras.ChangeTime) {
	times, err := w.openChangeTimes()
	if err != nil {
		return nil
	}
	defer times.close()
	for _, path := range w.history.writtenBesideOthers(ctx) {
		committed, found := times.entry(ctx, path)
		if !found {
			continue
		}
		if since := times.of(path, committed); !since.IsZero() {
			carried = append(carried, extras.ChangeTime{Path: []byte(path), UnixNano: since.UnixNano()})
		}
	}
	return carried
}

// writtenBesideOthers returns the files of the latest commits that overlap an execution, up to maxChangeTimes.
func (h *history) writtenBesideOthers(ctx context.Context) []string {
	paths := map[string]bool{}
	add := func(c cas.Change) error {
		if len(paths) == maxChangeTimes {
			return errEnoughPaths
		}
		if c.New != nil && c.New.Type == cas.TypeFile && len(c.Path) <= maxTimedPath {
			paths[c.Path] = true
		}
		return nil
	}
	for c, err := range h.commits(ctx) {
		if _, _, overlapping := parseSource(c.Source); err == nil && len(overlapping) > 0 {
			err = h.store.Diff(ctx, c.ParentTree, c.Tree, add)
		}
		if err != nil { // without a time, the agent chooses the author
			break
		}
	}
	return slices.Sorted(maps.Keys(paths))
}

// keepChangeTimes saves the change times in the extras of a workspace that has just been restored.
func (w *Workspace) keepChangeTimes(from cas.Commit, encoded []byte) error {
	set, err := extras.Decode(encoded)
	if err != nil || set.Commit != from.Digest.String() || len(set.ChangeTimes) == 0 {
		if err := os.Remove(w.changeTimesFile()); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	}
	data, err := (&extras.Set{Version: set.Version, Commit: set.Commit, ChangeTimes: set.ChangeTimes}).Encode()
	if err != nil {
		return err
	}
	return atomicfile.Write(w.changeTimesFile(), data, 0o600)
}

func (w *Workspace) changeTimesFile() string {
	return filepath.Join(w.manager.dir, w.ID, changeTimesName)
}

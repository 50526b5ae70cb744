package cas

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/cas/internal/object"
	"skerry.internal/cas/internal/watch"
)

// watchRetry is how long a tree that reached the watch limit is left unwatched,
// unless it shrinks to half its size.
const watchRetry = 10 * time.Minute

// trackedTree knows which directories have changed since the last snapshot.
type trackedTree struct {
	tracker *tracker
	limited atomic.Bool // the current walk reached the watch limit

	mu        sync.Mutex // held throughout a snapshot
	events    *watch.Tree
	root      *trackedDir // nil: nothing is watched
	reason    WalkReason  // why root is nil
	era       uint64      // of the stat caches
	path      string
	used      time.Time
	audited   time.Time
	forgotten bool
	files     knownFiles
	// When, and at what size, the tree last reached the watch limit.
	limitedAt    time.Time
	limitedNodes int64
}

// reset releases all watches, so that the next snapshot is a full walk.
func (t *trackedTree) reset(why WalkReason) {
	if t.root != nil {
		t.root.clear()
	}
	t.files.clear()
	t.root, t.events, t.reason = nil, nil, why
}

// walk runs w over what changed. It returns a reason if that was the whole tree.
func (t *trackedTree) walk(ctx context.Context, w *walker, old *dirNode) (*dirNode, WalkReason, error) {
	t.used = time.Now()
	if t.root != nil {
		if why := t.collect(ctx, w.tree.root, old); why != "" {
			t.reset(why)
		}
	}
	if t.root == nil {
		t.start(w.tree.root, old)
	}
	w.tracked = t.root
	tree, err := w.run(old)
	switch {
	case errors.Is(err, errCacheFalse):
		t.reset(WalkCache)
	case err != nil:
		t.reset(WalkFailed)
	case t.limited.Swap(false):
		t.reset(WalkWatchLimit)
		t.limitedAt, t.limitedNodes = time.Now(), tree.totals.nodes
	}
	why := t.reason
	if t.root != nil {
		t.reason = ""
	}
	return tree, why, err
}

// collect flags the changed directories, or returns why they are not known.
func (t *trackedTree) collect(ctx context.Context, dir int, old *dirNode) WalkReason {
	store, last := t.tracker.store, t.root.node
	var st unix.Stat_t
	if unix.Fstat(dir, &st) != nil || st.Dev != last.id.dev || st.Ino != last.id.ino {
		return WalkReplaced
	}
	if old == nil || t.era != store.caches.now() || old != last && !store.usable(ctx, last.digest) {
		return WalkCache
	}
	changed, complete := t.events.Take()
	if !complete {
		return WalkOverflow
	}
	for _, owner := range changed {
		if f, ok := owner.(*knownFile); ok {
			t.files.forget(f)
			continue
		}
		d := owner.(*trackedDir)
		d.noteUnlisted()
		for d.changed = true; d != nil && !d.visit; d = d.parent {
			d.visit = true
		}
	}
	return ""
}

func (t *trackedTree) start(dir int, old *dirNode) {
	if time.Since(t.limitedAt) < watchRetry && old != nil && old.totals.nodes > t.limitedNodes/2 {
		return
	}
	var err error
	switch t.events, err = t.tracker.watch(dir); {
	case err == nil:
		t.root, t.era, t.limitedAt = t.newDir(nil), t.tracker.store.caches.now(), time.Time{}
		t.limited.Store(false)
	case errors.Is(err, watch.ErrFileSystem):
		t.reason = WalkFileSystem
	case errors.Is(err, watch.ErrLimit):
		t.reason = WalkWatchLimit
	case t.reason != WalkUnavailable:
		t.reason = WalkUnavailable
		t.tracker.store.log.Warn("changes cannot be tracked; snapshots walk the whole directory", "dir", t.path, "error", err)
	}
}

// trackedDir watches one directory and its entries other than directories. Each
// inode is watched before its status is read, so a change is either in node or
// reported later.
type trackedDir struct {
	tree   *trackedTree
	parent *trackedDir
	kids   map[string]*trackedDir
	inodes *watch.Group
	self   watch.Key
	node   *dirNode    // as of the last snapshot
	tags   []watch.Tag // of the inodes of node's entries; nil: all must be examined

	// Entries of node with a ctime before watched are watched already. A later one
	// may have taken its name between the watch and the status.
	watched object.Stamp
	scanned object.Stamp // the next scan's watched

	changed bool // its entries must be examined
	visit   bool // it or a directory below it has changed
	// These are changed and visit for ChangedDirs, which clears them.
	unlisted, unlistedBelow bool
}

func (t *trackedTree) newDir(parent *trackedDir) *trackedDir {
	d := &trackedDir{tree: t, parent: parent, changed: true, visit: true, unlisted: true, unlistedBelow: true}
	d.inodes = t.events.NewGroup(d)
	return d
}

func (d *trackedDir) kid(name string) *trackedDir {
	if d.kids == nil {
		d.kids = map[string]*trackedDir{}
	}
	if d.kids[name] == nil {
		d.kids[name] = d.tree.newDir(d)
	}
	return d.kids[name]
}

// clear releases the watches of the subtree.
func (d *trackedDir) clear() {
	d.inodes.Clear()
	for _, kid := range d.kids {
		kid.clear()
	}
	d.kids, d.changed, d.visit, d.scanned = nil, true, true, object.Stamp{}
	d.unlisted, d.unlistedBelow = true, true
}

// add watches an entry. If it cannot, the next snapshot examines d again.
func (d *trackedDir) add(fd int, name string) watch.Key {
	if d.tree.limited.Load() {
		return 0
	}
	key, err := d.inodes.Add(fd, name)
	if err != nil {
		d.inodes.Mark()
		d.scanned = object.Stamp{}
	}
	if errors.Is(err, watch.ErrLimit) {
		d.tree.limited.Store(true)
	}
	return key
}

// enter watches the directory that a walk has opened at d's path. d may be nil.
func (d *trackedDir) enter(fd int) {
	if d == nil {
		return
	}
	if d.changed && d.node != nil && d.inodes.Len() > 2*d.node.len()+16 {
		d.inodes.Clear() // most were deleted; the scan adds the others again
		d.scanned = object.Stamp{}
	}
	key := d.add(fd, "")
	if d.node != nil && (key != d.self || key == 0) { // possibly another directory
		d.clear()
		key = d.add(fd, "")
	}
	d.self = key
}

// beginScan precedes the lstat calls for all entries, whose last status old has.
func (d *trackedDir) beginScan(old *dirNode, known, entries []node, now object.Stamp) {
	d.watched, d.scanned = d.scanned, now
	if old != d.node {
		d.watched = object.Stamp{}
	}
	d.tags = matchTags(known, d.tags, entries)
}

// matchTags returns a tag for each entry: the one that its name has in known, or zero.
func matchTags(known []node, tags []watch.Tag, entries []node) []watch.Tag {
	matched := make([]watch.Tag, len(entries))
	if len(tags) != len(known) {
		return matched
	}
	at := 0
	for i := range known {
		for at < len(entries) && entries[at].name < known[i].name {
			at++
		}
		if at < len(entries) && entries[at].name == known[i].name {
			matched[at] = tags[i]
		}
	}
	return matched
}

// lstat returns the status of entry i, and watches it first. d may be nil.
func (d *trackedDir) lstat(fd, i int, n *node) (statID, error) {
	if d == nil {
		return lstatAt(fd, n.name)
	}
	if !n.id.isRegular() {
		if id, err := lstatAt(fd, n.name); err != nil || id.isDir() {
			d.tags[i] = 0
			return id, err
		}
	}
	d.tags[i] = watch.Tag(d.add(fd, n.name))
	return lstatAt(fd, n.name)
}

// untouched reports whether entry i has been watched since it was examined, and has
// had no event. An inode that loses its name has one. d may be nil.
func (d *trackedDir) untouched(i int, n *node) bool {
	return d != nil && d.tags[i] != 0 && n.id.ctime.Before(d.watched) && !d.tree.events.Reported(d.tags[i])
}

// settle records the result of a walk.
func (d *trackedDir) settle(n *dirNode) {
	d.node, d.changed, d.visit = n, false, false
	if len(d.tags) != n.len() { // an entry was left out
		d.tags = nil
	}
	for name, kid := range d.kids {
		if n.subdir(name) == nil {
			kid.clear()
			delete(d.kids, name)
		}
	}
}

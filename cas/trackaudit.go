package cas

import (
	"context"
	"errors"
	"maps"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/openfile"
)

const (
	auditEvery = 10 * time.Minute
	// An audit pauses after each batch of entries, and before it counts a difference,
	// because an event follows its change.
	auditBatch = 1000
	auditPause = 100 * time.Millisecond
	// trackIdle is how long a tree without snapshots stays tracked.
	trackIdle = 12 * time.Hour
)

var errUnreported = errors.New("a change had no event")

func (t *tracker) auditLoop(ctx context.Context) {
	for sleepUnlessDone(ctx, auditEvery) == nil {
		t.auditAll(ctx)
	}
}

func sleepUnlessDone(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err()
}

// auditAll audits the trees with a snapshot since their last audit, and forgets
// those that are no longer used.
func (t *tracker) auditAll(ctx context.Context) {
	for key, tree := range t.all() {
		tree.mu.Lock()
		root, path, due := tree.root, tree.path, tree.used.After(tree.audited)
		unused := time.Since(tree.used) > trackIdle || !t.store.caches.inMemory(key)
		tree.audited = time.Now()
		tree.mu.Unlock()
		if unused {
			t.forget(key)
		} else if due && root != nil {
			t.audit(ctx, key, path, root)
		}
	}
}

func (t *tracker) audit(ctx context.Context, key, path string, root *trackedDir) {
	fd, err := unix.Open(path, openDirFlags, 0)
	if err != nil {
		return // the next snapshot finds out why
	}
	defer unix.Close(fd)
	a := &audit{w: newWalker(ctx, t.store, fd, SnapshotOptions{})}
	defer a.w.tree.close()
	err = a.directory(ctx, &dirWork{ref: &dirRef{tree: a.w.tree}, tracked: root})
	if ctx.Err() != nil {
		return
	}
	t.audits.Add(1)
	if err == nil {
		return
	}
	root.tree.mu.Lock()
	defer root.tree.mu.Unlock()
	root.tree.reset(WalkAudit)
	if errors.Is(err, errCacheFalse) {
		err = errors.Join(err, t.store.caches.drop(key))
	}
	t.misses.Add(1)
	t.store.log.Warn("audit found an unreported change; the next snapshot is a full walk", "key", key, "dir", a.failed, "error", err)
}

// audit slowly compares a tracked tree with the disk, while snapshots continue.
type audit struct {
	w      *walker
	seen   int
	failed string // path of the directory that differed
}

func (a *audit) directory(ctx context.Context, d *dirWork) error {
	t := d.tracked
	t.tree.mu.Lock()
	last, kids := t.node, maps.Clone(t.kids)
	t.tree.mu.Unlock()
	if d.parent == nil {
		a.w.recheck.start(last, a.w.opt, a.w.store.cfg.recheckEvery)
	}
	d.ref.dev, d.ref.ino = last.id.dev, last.id.ino
	if a.differs(ctx, d, last) {
		t.distrust()
		if !t.knowsChange(last) && sleepUnlessDone(ctx, auditPause) == nil && !t.knowsChange(last) {
			a.w.fail(errUnreported)
		}
	}
	if a.w.stop() {
		a.failed = d.path(".")
		return a.w.err
	}
	for name, kid := range kids {
		ref := &dirRef{tree: a.w.tree, parent: d.ref, name: name, depth: d.ref.depth + 1}
		if err := a.directory(ctx, &dirWork{ref: ref, parent: d, tracked: kid}); err != nil {
			return err
		}
	}
	return nil
}

// knowsChange reports whether a change since last was or will be examined.
func (d *trackedDir) knowsChange(last *dirNode) bool {
	d.tree.mu.Lock()
	defer d.tree.mu.Unlock()
	return d.node != last || d.changed || d.inodes.Changed()
}

// distrust has the next scan of d examine every entry, so that the event of one
// cannot hide an unreported change of another.
func (d *trackedDir) distrust() {
	d.tree.mu.Lock()
	defer d.tree.mu.Unlock()
	d.tags = nil
}

// differs compares one directory with last, and reads a sample of its files.
func (a *audit) differs(ctx context.Context, d *dirWork, last *dirNode) bool {
	fd, err := d.ref.acquire()
	if err != nil {
		return false // a moved directory shows in its parent
	}
	defer d.ref.release()
	if id, err := lstatAt(fd, "."); err == nil && !id.sameDir(&last.id) {
		return id.ino == last.id.ino
	}
	d.entries = last.list()
	for i := range d.entries {
		if a.seen++; a.seen%auditBatch == 0 && sleepUnlessDone(ctx, auditPause) != nil {
			return false
		}
		if a.entryDiffers(d, fd, i) {
			return true
		}
	}
	return false
}

func (a *audit) entryDiffers(d *dirWork, dir, i int) bool {
	n := &d.entries[i]
	id, err := lstatAt(dir, n.name)
	switch {
	case n.skip != 0:
		return false
	case err != nil || id.dev != n.id.dev || id.ino != n.id.ino:
		return true
	case n.dir != nil:
		return false
	case id == n.id:
		if !n.racy && a.w.recheck.chosen(n) {
			a.w.recheckEntry(d, dir, i)
		}
		return false
	}
	fd, err := a.w.tree.openFileAt(dir, n.name)
	if err != nil {
		return true
	}
	defer unix.Close(fd)
	if openfile.Written(fd) { // its event is not due until it is closed
		d.tracked.revisit()
	}
	return true
}

// revisit has the next snapshot examine d, unless it has left the tree.
func (d *trackedDir) revisit() {
	d.tree.mu.Lock()
	defer d.tree.mu.Unlock()
	if !d.changed {
		d.inodes.Mark()
		d.tags = nil
	}
}

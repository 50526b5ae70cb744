package cas

import (
	"context"
	"errors"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"skerry.internal/cas/internal/watch"
)

// Tracking selects how snapshots with SnapshotOptions.Track learn what changed.
type Tracking string

// Values of Config.Tracking.
const (
	TrackingAuto    Tracking = "auto" // fanotify where permitted, else inotify
	TrackingInotify Tracking = "inotify"
	TrackingOff     Tracking = "off"
)

// WalkReason says why a snapshot examined the whole tree.
type WalkReason string

// Values of SnapshotResult.FullWalk.
const (
	WalkOff         WalkReason = "off"         // tracking is disabled or was not requested
	WalkStart       WalkReason = "start"       // the directory was not being tracked yet
	WalkReplaced    WalkReason = "replaced"    // the cache key belonged to another directory
	WalkOverflow    WalkReason = "overflow"    // the kernel dropped events
	WalkWatchLimit  WalkReason = "watch_limit" // inotify has too few watches
	WalkFileSystem  WalkReason = "file_system" // it can change without events
	WalkUnavailable WalkReason = "unavailable" // the kernel refused to watch
	WalkCache       WalkReason = "cache"       // the stat cache was dropped or wrong
	WalkFailed      WalkReason = "failed"      // the previous snapshot did not finish
	WalkAudit       WalkReason = "audit"       // the audit found an unreported change
)

// tracker keeps the tracked trees of a store, by cache key.
type tracker struct {
	store          *Store
	stop           context.CancelFunc
	auditor        sync.WaitGroup
	audits, misses atomic.Int64

	mu                sync.Mutex
	trees             map[string]*trackedTree
	fanotify, inotify *watch.Queue // opened on first use
}

func newTracker(ctx context.Context, s *Store) *tracker {
	ctx, stop := context.WithCancel(context.WithoutCancel(ctx))
	t := &tracker{store: s, stop: stop, trees: map[string]*trackedTree{}}
	t.auditor.Go(func() { t.auditLoop(ctx) })
	return t
}

func (t *tracker) close() (err error) {
	t.stop()
	t.auditor.Wait()
	for _, q := range []*watch.Queue{t.fanotify, t.inotify} {
		if q != nil {
			err = errors.Join(err, q.Close())
		}
	}
	return err
}

// lock returns the tree of key, locked. It creates one if necessary.
func (t *tracker) lock(key string) *trackedTree {
	for {
		t.mu.Lock()
		tree := t.trees[key]
		if tree == nil {
			tree = &trackedTree{tracker: t, reason: WalkStart, used: time.Now()}
			t.trees[key] = tree
		}
		t.mu.Unlock()
		tree.mu.Lock()
		if !tree.forgotten {
			return tree
		}
		tree.mu.Unlock()
	}
}

func (t *tracker) all() map[string]*trackedTree {
	t.mu.Lock()
	defer t.mu.Unlock()
	return maps.Clone(t.trees)
}

func (t *tracker) forget(key string) {
	tree := t.lock(key)
	defer tree.mu.Unlock()
	tree.reset(WalkStart)
	tree.forgotten = true
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.trees, key)
}

// watch uses the best interface that works for the open directory dir.
func (t *tracker) watch(dir int) (_ *watch.Tree, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.fanotify == nil && t.store.cfg.Tracking != TrackingInotify {
		t.fanotify, _ = watch.Fanotify() // inotify is the fallback
	}
	if t.fanotify != nil {
		if tree, err := t.fanotify.NewTree(dir); err == nil {
			return tree, nil
		}
	}
	if t.inotify == nil {
		if t.inotify, err = watch.Inotify(t.store.cfg.maxWatches); err != nil {
			return nil, err
		}
	}
	return t.inotify.NewTree(dir)
}

// Untrack releases the watches of a cache key. Its next snapshot is a full walk.
func (s *Store) Untrack(ctx context.Context, key string) {
	if release, err := s.enter(context.WithoutCancel(ctx)); err == nil {
		defer release()
		s.tracker.forget(key)
	}
}

// Audits counts the finished audits of tracked directories, and those that found
// an unreported change.
func (s *Store) Audits() (finished, missed int64) {
	return s.tracker.audits.Load(), s.tracker.misses.Load()
}

package cas

import (
	"context"
	"fmt"
	"os"
	"reflect"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

type trackedFixture struct {
	t    *testing.T
	s    *Store
	dir  string
	last Digest
	// untracked: every snapshot is a full walk.
	untracked bool
}

func eachTracking(t *testing.T, test func(*testing.T, Config)) {
	for _, mode := range []Tracking{TrackingAuto, TrackingInotify} {
		t.Run(string(mode), func(t *testing.T) { test(t, Config{Tracking: mode}) })
	}
}

// trackableDir returns a temporary directory. Overlayfs, which containers use, is
// not tracked, so it is covered with a tmpfs.
func trackableDir(t *testing.T) string {
	dir := t.TempDir()
	var fs unix.Statfs_t
	must(t, unix.Statfs(dir, &fs))
	if fs.Type == unix.OVERLAYFS_SUPER_MAGIC {
		mountMemory(t, "tmpfs", dir)
	}
	return dir
}

func mountMemory(t *testing.T, kind, dir string) {
	if err := unix.Mount("none", dir, kind, 0, ""); err != nil {
		missing(t, fmt.Sprintf("cannot mount %s: %v", kind, err))
	}
	t.Cleanup(func() { must(t, unix.Unmount(dir, unix.MNT_DETACH)) })
}

// newTracked returns a tracked tree of 64 files, named 0/0/0 to 3/3/3.
func newTracked(t *testing.T, cfg Config) *trackedFixture {
	return newTrackedIn(t, cfg, trackableDir(t))
}

func newTrackedIn(t *testing.T, cfg Config, base string) *trackedFixture {
	f := &trackedFixture{t: t, dir: base + "/tree", s: openStore(t, t.TempDir(), cfg)}
	for i := range 64 {
		writeFile(t, fmt.Sprintf("%s/%d/%d/%d", f.dir, i/16, i/4%4, i%4), fmt.Sprintf("%016d", i))
	}
	f.check("start")
	return f
}

func (f *trackedFixture) try(ctx context.Context, writers *Writers) (SnapshotResult, error) {
	dir, err := os.Open(f.dir)
	must(f.t, err)
	defer dir.Close()
	return f.s.Snapshot(ctx, dir, SnapshotOptions{CacheKey: "k", Track: true, TrustCache: true, Writers: writers})
}

func (f *trackedFixture) snapshot(writers *Writers) SnapshotResult {
	res, err := f.try(f.t.Context(), writers)
	must(f.t, err)
	f.last = res.Tree
	return res
}

// check compares a tracked snapshot with one that reads every file.
func (f *trackedFixture) check(when string) SnapshotResult {
	f.t.Helper()
	got, want := f.snapshot(nil), snapshot(f.t, f.s, f.dir, "")
	if got.Tree != want.Tree || got.TreeStats != want.TreeStats || !reflect.DeepEqual(got.Skipped, want.Skipped) || !reflect.DeepEqual(got.Dropped, want.Dropped) {
		f.t.Fatalf("%s:\ntracked %+v\nfull    %+v", when, got, want)
	}
	return got
}

// settle takes a snapshot after which no file is racy.
func (f *trackedFixture) settle() SnapshotResult {
	fd, err := unix.Open(f.dir, openDirFlags, 0)
	must(f.t, err)
	defer unix.Close(fd)
	(&restorer{opt: RestoreOptions{CacheKey: "k"}}).settledClock(fd)
	f.s.Untrack(f.t.Context(), "k")
	return f.check("settled")
}

func (f *trackedFixture) expect(want WalkReason) {
	f.t.Helper()
	if got := f.check(string(want)).FullWalk; got != want {
		f.t.Fatalf("full walk for %q, want %q", got, want)
	}
}

// overflow fills the event queue, and then calls lost.
func (f *trackedFixture) overflow(lost func()) {
	text, err := os.ReadFile("/proc/sys/fs/inotify/max_queued_events")
	must(f.t, err)
	size, err := strconv.Atoi(strings.TrimSpace(string(text)))
	must(f.t, err)
	paths := []string{f.dir + "/even", f.dir + "/odd"} // repeated events are merged
	for _, path := range paths {
		writeFile(f.t, path, "")
	}
	f.check("before the overflow")
	defer f.s.tracker.inotify.Pause()()
	for i := range size + 1 {
		must(f.t, unix.Chmod(paths[i%2], 0o600))
	}
	lost()
}

func TestTrackedSnapshotExaminesOnlyWhatChanged(t *testing.T) {
	eachTracking(t, func(t *testing.T, cfg Config) {
		f := newTracked(t, cfg)
		if cfg.Tracking == TrackingAuto && os.Getenv("SKERRY_REQUIRE_PROBES") == "1" && f.s.tracker.fanotify != nil && f.s.tracker.inotify != nil {
			t.Error("fanotify is available, but inotify is used")
		}
		examines := func(want int64) {
			t.Helper()
			// Other programs can overflow a fanotify queue.
			if res := f.check("change"); res.Examined != want && res.FullWalk != WalkOverflow {
				t.Errorf("examined %d entries (%q), want %d", res.Examined, res.FullWalk, want)
			}
		}
		f.settle()
		examines(0)
		writeFile(t, f.dir+"/1/2/3", "changed")
		examines(1)
		must(t, os.Link(f.dir+"/1/2/3", f.dir+"/link"))
		examines(1 + 5)
		examines(0)
	})
}

//skerry:test slow
func TestTrackingFallsBackAndResumes(t *testing.T) {
	for reason, cause := range map[WalkReason]func(*trackedFixture){
		WalkStart:    func(f *trackedFixture) { f.s.Untrack(f.t.Context(), "k") },
		WalkCache:    func(f *trackedFixture) { f.s.caches.dropAll() },
		WalkReplaced: func(f *trackedFixture) { must(f.t, os.Rename(f.dir, f.dir+".old")) },
		WalkOverflow: func(f *trackedFixture) { f.overflow(func() { writeFile(f.t, f.dir+"/3/3/3", "lost") }) },
		WalkFailed: func(f *trackedFixture) {
			writeFile(f.t, f.dir+"/2/2/2", "first")
			writeFile(f.t, f.dir+"/2/2/3", "second")
			ctx, cancel := context.WithCancel(f.t.Context())
			defer cancel()
			if _, err := f.try(ctx, &Writers{Active: func() bool { cancel(); return false }}); err == nil {
				f.t.Error("a cancelled snapshot succeeded")
			}
		},
	} {
		t.Run(string(reason), func(t *testing.T) {
			f := newTracked(t, Config{Tracking: TrackingInotify})
			cause(f)
			for _, want := range []WalkReason{reason, ""} {
				writeFile(t, f.dir+"/0/0/0", string(want))
				f.expect(want)
			}
		})
	}
}

func TestTrackingOff(t *testing.T) { newTracked(t, Config{Tracking: TrackingOff}).expect(WalkOff) }

func TestUnknownFileSystemIsNotTracked(t *testing.T) {
	f := newTracked(t, Config{})
	mountMemory(t, "ramfs", f.dir)
	f.expect(WalkFileSystem)
	f.expect(WalkFileSystem)
}

//skerry:test slow
func TestWatchLimit(t *testing.T) {
	f := newTracked(t, Config{Tracking: TrackingInotify, maxWatches: 120})
	writeFile(t, f.dir+"/old", "")
	for range 100 { // deleted files and directories release their watches
		writeFile(t, f.dir+"/dir/file", "")
		writeFile(t, f.dir+"/file", "")
		f.expect("")
		must(t, firstError(os.RemoveAll(f.dir+"/dir"), os.Remove(f.dir+"/file")))
	}
	f.expect("")
	writeFile(t, f.dir+"/old", "is still watched")
	f.expect("")
	for i := range 120 {
		writeFile(t, fmt.Sprint(f.dir, "/many/", i), "")
	}
	f.expect(WalkWatchLimit)
	writeFile(t, f.dir+"/many/99", "unwatched")
	f.expect(WalkWatchLimit)
	must(t, os.RemoveAll(f.dir+"/many"))
	f.expect(WalkWatchLimit)
	f.expect(WalkWatchLimit) // watches the smaller tree
	f.expect("")
}

func TestI4MappedFileIsTrackedAcrossSnapshots(t *testing.T) {
	eachTracking(t, func(t *testing.T, cfg Config) {
		f := newTracked(t, cfg)
		m, err := mapShared(f.dir + "/1/1/1")
		must(t, err)
		before := f.last
		copy(m, "half")
		if f.snapshot(&Writers{Base: before, Active: func() bool { return true }}).Tree != before {
			t.Error("a half-written file was stored")
		}
		copy(m, "complete")
		must(t, unix.Munmap(m))
		if f.check("unmapped").Tree == before {
			t.Error("the write was missed")
		}
	})
}

func TestAudit(t *testing.T) {
	for _, path := range []string{"/2/1/0", "/2/1/new"} {
		f := newTracked(t, Config{Tracking: TrackingInotify, compactFrom: 1})
		audit := func(wantFinished, wantMissed int64) {
			t.Helper()
			f.s.tracker.auditAll(t.Context())
			if finished, missed := f.s.Audits(); finished != wantFinished || missed != wantMissed {
				t.Fatalf("%s: %d audits and %d misses", path, finished, missed)
			}
		}
		must(t, os.Chtimes(f.dir+"/2/1", time.Time{}, time.Unix(1, 0))) // so that a new name changes it
		writeFile(t, f.dir+"/1/1/1", "reported")
		must(t, os.Rename(f.dir+"/3/3", f.dir+"/moved"))
		audit(1, 0)
		f.expect("")
		writeFile(t, f.dir+path, "unreported")
		f.s.tracker.trees["k"].events.Take()
		audit(2, 1)
		f.expect(WalkAudit)
	}
}

func TestAuditReadsFiles(t *testing.T) {
	f := newTracked(t, Config{Tracking: TrackingInotify, recheckEvery: 1})
	n := &f.s.caches.load(t.Context(), "k").subdir("1").subdir("1").entries[0]
	n.digest, n.racy = DigestOf([]byte("other content")), false
	f.s.tracker.auditAll(t.Context())
	if res := f.check("after the audit"); res.FullWalk != WalkAudit || res.NewFiles != 64 {
		t.Errorf("full walk for %q read %d files", res.FullWalk, res.NewFiles)
	}
}

func TestCompactStatCacheSurvivesRestart(t *testing.T) {
	f := newTracked(t, Config{compactFrom: 1})
	compact, expanded := f.s.caches.loadCompact(t.Context(), "k"), f.s.caches.load(t.Context(), "k")
	if leaf := compact.subdir("0").subdir("0"); leaf.compact.count != 4 || len(leaf.entries) != 0 {
		t.Errorf("not compact: %+v", leaf)
	}
	must(t, f.s.Close())
	f.s = openStore(t, f.s.dir, Config{})
	if !reflect.DeepEqual(f.s.caches.load(t.Context(), "k"), expanded) {
		t.Error("the stat cache changed")
	}
	writeFile(t, f.dir+"/0/0/0", "while closed")
	f.expect(WalkStart)
}

func TestLargeStatCacheIsWrittenLessOften(t *testing.T) {
	tree := &cachedTree{root: &dirNode{totals: dirTotals{nodes: 3 * flushEntries}}}
	if !tree.due() {
		t.Error("a new cache must not wait")
	}
	tree.saved, tree.waits = tree.root.totals, 0
	if got := [3]bool{tree.due(), tree.due(), tree.due()}; got != [3]bool{false, false, true} {
		t.Errorf("due in three periods: %v", got)
	}
}

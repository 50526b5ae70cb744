package cas

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// largeFile is a file of a tracked tree that is stored in chunks.
type largeFile struct {
	*trackedFixture
	path  string
	moves int
}

func addLargeFile(f *trackedFixture) *largeFile {
	l := &largeFile{trackedFixture: f, path: f.dir + "/large/model"}
	writeFile(f.t, l.path, string(randomBytes(1, ChunkedFrom)))
	l.age()
	l.settle()
	return l
}

// age gives the file the same mtime each time, which hides a write.
func (l *largeFile) age() { must(l.t, os.Chtimes(l.path, time.Time{}, time.Unix(1e9, 0))) }

func (l *largeFile) rename() {
	l.moves++
	to := fmt.Sprint(l.dir, "/large/", l.moves, "/model")
	must(l.t, firstError(os.MkdirAll(filepath.Dir(to), 0o755), os.Rename(l.path, to)))
	l.path = to
}

// reads compares a snapshot with a full walk, and counts the files that it read.
func (l *largeFile) reads(when string, want int64) {
	l.t.Helper()
	// Other programs can overflow a fanotify queue.
	if res := l.check(when); res.NewFiles != want && res.FullWalk != WalkOverflow {
		l.t.Errorf("%s: %d files were read, want %d", when, res.NewFiles, want)
	}
}

// checkRenames combines a rename with each way to change a file and keep its size and mtime.
func checkRenames(f *trackedFixture) {
	t, l := f.t, addLargeFile(f)
	c := churn{Rand: rand.New(rand.NewPCG(2, 0)), outside: filepath.Dir(f.dir)}
	for name, change := range map[string]func() error{
		"write":    func() error { return c.write(l.path) },
		"mmap":     func() error { return c.writeMapped(l.path, true) },
		"truncate": func() error { return firstError(os.Truncate(l.path, 9), os.Truncate(l.path, ChunkedFrom)) },
		"link": func() error {
			return firstError(os.Link(l.path, f.dir+".link"), c.write(f.dir+".link"), os.Remove(f.dir+".link"))
		},
		"replace": func() error {
			return firstError(os.Remove(l.path), os.WriteFile(l.path, randomBytes(2, ChunkedFrom), 0o644))
		},
	} {
		l.rename()
		l.reads("a rename before "+name, 0)
		must(t, change())
		l.age()
		l.rename()
		l.reads(name, 1)
	}
	must(t, os.RemoveAll(f.dir+"/large"))
	f.check("removed")
	if left := len(f.s.tracker.trees["k"].files.byIno); left != 0 {
		t.Errorf("%d removed files are still known", left)
	}
}

func TestI11RenameRereadsOnlyWhatMayHaveChanged(t *testing.T) {
	for name, test := range map[string]func(*largeFile){
		"directory": func(l *largeFile) {
			must(l.t, os.Rename(l.dir+"/large", l.dir+"/1/large"))
			l.reads("renamed", 0)
		},
		"open mapping": func(l *largeFile) {
			m, err := mapShared(l.path)
			must(l.t, err)
			defer func() { must(l.t, unix.Munmap(m)) }()
			copy(m, "first")
			l.rename()
			l.reads("first write", 1)
			copy(m, "second") // to a dirty page: no event and no timestamp
			l.rename()
			l.reads("second write", 1)
		},
		"lost events": func(l *largeFile) {
			l.overflow(func() {
				must(l.t, churn{Rand: rand.New(rand.NewPCG(1, 0))}.write(l.path))
				l.age()
				l.rename()
			})
			l.expect(WalkOverflow)
		},
		"collected": func(l *largeFile) {
			must(l.t, os.Rename(l.path, l.dir+".away"))
			commit(l.t, l.s, "ws", l.snapshot(nil).Tree, "test")
			for range 4 {
				collect(l.t, l.s, GCOptions{})
			}
			must(l.t, os.Rename(l.dir+".away", l.path))
			l.reads("moved back", 1)
		},
	} {
		t.Run(name, func(t *testing.T) { test(addLargeFile(newTracked(t, Config{Tracking: TrackingInotify}))) })
	}
}

func TestRenameOfARestoredFileRereadsNothing(t *testing.T) {
	l := addLargeFile(newTrackedIn(t, Config{}, mountImage(t, "ext4")))
	_, err := l.s.Restore(t.Context(), l.last, l.dir, RestoreOptions{UID: -1, GID: -1, CacheKey: "k", Replace: true})
	must(t, err)
	l.reads("restored", 0)
	l.rename()
	l.reads("renamed", 0)
}

func TestAuditFindsAChangeBesideAReportedOne(t *testing.T) {
	f := newTracked(t, Config{Tracking: TrackingInotify})
	f.settle()
	writeFile(t, f.dir+"/1/1/1", "unreported")
	f.s.tracker.trees["k"].events.Take()
	writeFile(t, f.dir+"/1/1/2", "reported")
	f.s.tracker.auditAll(t.Context())
	f.check("after the audit")
}

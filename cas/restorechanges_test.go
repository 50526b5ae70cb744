package cas

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/testkit/suitetest"
)

// scramble makes random changes below dir. Many fail, since they share few names.
func scramble(r *rand.Rand, dir string, changes int) {
	pick := func() string {
		return filepath.Join(dir, []string{"", "", "a", "b", "a/a"}[r.IntN(5)], []string{"a", "b", "c\xff", "d", "e"}[r.IntN(5)])
	}
	for range changes {
		p, text := pick(), fmt.Append(nil, r.IntN(3))
		if os.MkdirAll(filepath.Dir(p), 0o755) != nil {
			continue // RemoveAll would block on a parent that is a FIFO
		}
		write := func() {
			if info, err := os.Lstat(p); err != nil || info.Mode().IsRegular() {
				_ = os.WriteFile(p, text, 0o644)
			}
		}
		link := func() {
			for range 10 {
				from := pick()
				if info, err := os.Lstat(from); err == nil && info.Mode().IsRegular() && os.Link(from, p) == nil {
					return
				}
			}
		}
		either := []string{p, filepath.Dir(p)}[r.IntN(2)]
		actions := []func(){write, write, write, link, link,
			func() { _ = os.RemoveAll(p) },
			func() { _ = os.RemoveAll(p); write() },
			func() { _ = os.Remove(p); _ = os.Mkdir(p, 0o750) },
			func() { _ = os.Remove(p); _ = os.Symlink("missing"+string(text), p) },
			func() { _ = os.Remove(p); _ = unix.Mkfifo(p, 0o600) },
			func() { _ = os.Rename(p, pick()) },
			func() { _ = os.Truncate(p, 64<<10) },
			func() { _ = unix.Chmod(either, 0o700|r.Uint32N(0o100)) },
			func() { _ = unix.Lutimes(either, []unix.Timeval{{Sec: 5}, {Sec: r.Int64N(9)}}) },
			func() { _ = unix.Lsetxattr(either, "user."+string(text), fmt.Append(nil, r.IntN(2)), 0) },
			func() { _ = unix.Lremovexattr(either, "user."+string(text)) },
		}
		actions[r.IntN(len(actions))]()
	}
}

// snapshotWatched uses the change tracker, as a workspace does.
func snapshotWatched(t *testing.T, s *Store, path string) (SnapshotResult, error) {
	dir, err := os.Open(path)
	if err != nil {
		return SnapshotResult{}, err
	}
	defer dir.Close()
	return s.Snapshot(t.Context(), dir, SnapshotOptions{CacheKey: path, Track: true})
}

//skerry:test slow
func TestRestoreChangesEqualsAFullRestore(t *testing.T) {
	s := openStore(t, filepath.Join(memoryDir(t), "store"), Config{})
	for seed := range suitetest.Size(40, 2000) {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) { checkRestoreChanges(t, s, rand.New(rand.NewPCG(uint64(seed), 0))) })
	}
}

func checkRestoreChanges(t *testing.T, s *Store, r *rand.Rand) {
	base := memoryDir(t)
	work, full, options := base+"/work", base+"/full", ChangeOptions{UID: -1, GID: -1}
	expect := func(when string, want []string, err error) {
		t.Helper()
		got, listErr := describe(work, nil)
		left, _ := filepath.Glob(base + "/.skerry-*")
		if err := errors.Join(err, listErr, compareTrees(want, got)); err != nil || len(left) > 0 {
			t.Fatalf("%s: %v, left %v", when, err, left)
		}
	}
	scramble(r, work, 40)
	first, firstErr := snapshotWatched(t, s, work)
	scramble(r, work, 1+r.IntN(20))
	have, haveErr := snapshotWatched(t, s, work)
	before, err := describe(work, nil)
	expect("at first", before, errors.Join(firstErr, haveErr, err))
	restore(t, s, first.Tree, full, RestoreOptions{UID: -1, GID: -1})

	finished, err := interruptRestore(t, r, changeSet{planner: planner{store: s}, dest: work, opt: options}, have, first.Tree)
	if !finished {
		expect("after an interruption", before, err)
		err = s.RestoreChanges(t.Context(), have, first.Tree, work, options)
	}
	want, listErr := describe(full, nil)
	expect("after the restore", want, errors.Join(err, listErr))
	a, errA := snapshotWatched(t, s, work)
	b, errB := snapshotPath(s, full, "")
	if err := errors.Join(errA, errB); err != nil || a.Tree != b.Tree {
		t.Fatalf("tree %s, want %s: %v", a.Tree, b.Tree, err)
	}
}

// interruptRestore makes a random rename fail, or stops after it as a crash would and recovers.
func interruptRestore(t *testing.T, r *rand.Rand, c changeSet, have SnapshotResult, tree Digest) (finished bool, err error) {
	left, crash := 1+r.IntN(10), r.IntN(2) == 0
	c.rename = func(fromDir int, from string, toDir int, to string) error {
		if left--; left == 0 && !crash {
			return unix.ENOSPC
		}
		err := unix.Renameat(fromDir, from, toDir, to)
		if left == 0 {
			runtime.Goexit()
		}
		return err
	}
	var wg sync.WaitGroup
	wg.Go(func() { err = c.restore(t.Context(), have, tree) })
	wg.Wait()
	switch {
	case left > 0:
		return true, err
	case crash:
		return false, EndRestores(c.dest)
	case !errors.Is(err, unix.ENOSPC):
		t.Errorf("got %v, want the rename's error", err)
	}
	return false, nil
}

package cas

import (
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/testkit/suitetest"
)

// churn changes a tree at random. Operations may fail, as renaming a directory into
// itself does; the test checks that each kind also succeeds.
type churn struct {
	*rand.Rand
	root, outside string
}

func (c churn) pick(kind fs.FileMode) string {
	var paths []string
	_ = filepath.WalkDir(c.root, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Type() == kind {
			paths = append(paths, path)
		}
		return nil
	})
	if len(paths) == 0 {
		return c.root + "/file"
	}
	return paths[c.IntN(len(paths))]
}

func (c churn) file() string    { return c.pick(0) }
func (c churn) name() string    { return fmt.Sprint(c.pick(fs.ModeDir), "/", c.IntN(6)) }
func (c churn) away() string    { return fmt.Sprint(c.outside, "/", c.IntN(3)) }
func (c churn) content() []byte { return fmt.Appendf(nil, "%016x", c.Uint64()) }

func (c churn) entry() string {
	if dir := c.pick(fs.ModeDir); dir != c.root && c.IntN(2) == 0 {
		return dir
	}
	return c.file()
}

func withFile(path string, flags int, use func(fd int) error) error {
	fd, err := unix.Open(path, flags|unix.O_RDWR|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0o644)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	return use(fd)
}

func (c churn) fill(fd int) error {
	_, err := unix.Write(fd, c.content())
	return err
}

func (c churn) write(path string) error { return withFile(path, unix.O_CREAT, c.fill) }

func mapShared(path string) (m []byte, err error) {
	err = withFile(path, 0, func(fd int) (err error) {
		m, err = unix.Mmap(fd, 0, 16, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
		return err
	})
	return m, err
}

var churnOperations = []struct {
	name string
	do   func(churn) error
}{
	{"create", func(c churn) error { return c.write(c.name()) }},
	{"overwrite", func(c churn) error { return c.write(c.file()) }},
	{"truncate", func(c churn) error { return os.Truncate(c.file(), 16+c.Int64N(99)) }},
	{"remove", func(c churn) error { return os.RemoveAll(c.entry()) }},
	{"rename", func(c churn) error { return unix.Rename(c.entry(), c.name()) }},
	{"replace", func(c churn) error { return unix.Rename(c.file(), c.file()) }},
	{"exchange", func(c churn) error {
		return unix.Renameat2(unix.AT_FDCWD, c.entry(), unix.AT_FDCWD, c.entry(), unix.RENAME_EXCHANGE)
	}},
	{"move out", func(c churn) error { return unix.Rename(c.entry(), c.away()) }},
	{"move in", func(c churn) error { return unix.Rename(c.away(), c.name()) }},
	{"link", func(c churn) error { return os.Link(c.file(), c.name()) }},
	{"link outside", func(c churn) error { return os.Link(c.file(), c.away()) }},
	{"write outside", func(c churn) error { return c.write(c.away()) }},
	{"symlink", func(c churn) error { return os.Symlink(string(c.content()), c.name()) }},
	{"fifo", func(c churn) error { return unix.Mkfifo(c.name(), 0o600) }},
	{"chmod", func(c churn) error { return unix.Chmod(c.entry(), 0o700|c.Uint32N(0o2000)) }},
	{"mtime", func(c churn) error { return os.Chtimes(c.entry(), time.Time{}, time.Unix(c.Int64N(1e9), 0)) }},
	{"xattr", func(c churn) error { return unix.Setxattr(c.entry(), "user.a", c.content(), 0) }},
	{"new directories", func(c churn) error {
		dir := c.name()
		return firstError(os.MkdirAll(dir+"/0", 0o755), c.write(dir+"/1"), c.write(dir+"/0/1"))
	}},
	{"recreate directory", func(c churn) error {
		dir := c.name()
		return firstError(os.RemoveAll(dir), os.Mkdir(dir, 0o755), c.write(dir+"/1"))
	}},
	{"write through a temporary link", func(c churn) error {
		link := c.name() + "-link"
		return firstError(os.Link(c.file(), link), c.write(link), os.Remove(link))
	}},
	{"O_TMPFILE", func(c churn) error {
		return withFile(c.outside, unix.O_TMPFILE, func(fd int) error {
			return firstError(unix.Linkat(unix.AT_FDCWD, fmt.Sprint("/proc/self/fd/", fd), unix.AT_FDCWD, c.name(), unix.AT_SYMLINK_FOLLOW), c.fill(fd))
		})
	}},
	{"mmap", func(c churn) error { return c.writeMapped(c.file(), false) }},
	{"mmap after a read", func(c churn) error { return c.writeMapped(c.file(), true) }},
}

// writeMapped uses system calls, which return an error for an empty file where a store would fault.
func (c churn) writeMapped(path string, readFirst bool) error {
	m, err := mapShared(path)
	if err != nil {
		return err
	}
	err = withFile(c.outside, unix.O_TMPFILE, func(fd int) (read error) {
		filled := c.fill(fd)
		if readFirst {
			_, read = unix.Write(fd, m)
		}
		_, err := unix.Pread(fd, m, 0)
		return firstError(filled, read, err)
	})
	return firstError(err, unix.Munmap(m))
}

func (c churn) step() (string, error) {
	op := churnOperations[c.IntN(len(churnOperations))]
	return op.name, op.do(c)
}

// overlap takes snapshots while two writers change the tree.
func (c churn) overlap(f *trackedFixture) {
	var writers sync.WaitGroup
	defer writers.Wait()
	for range 2 {
		writer := churn{rand.New(rand.NewPCG(c.Uint64(), 0)), c.root, c.outside}
		writers.Go(func() {
			for range 8 {
				_, _ = writer.step()
			}
		})
	}
	for range 8 {
		f.snapshot(&Writers{Base: f.last, Active: func() bool { return true }})
	}
}

//skerry:test slow
func TestI11TrackedSnapshotsEqualFullWalks(t *testing.T) {
	eachTracking(t, func(t *testing.T, cfg Config) {
		succeeded := map[string]bool{}
		for seed := range suitetest.Size(4, 100) {
			t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
				cfg.compactFrom = int64(seed % 2)
				churnAndCompare(t, newTracked(t, cfg), uint64(seed), succeeded)
			})
		}
		if len(succeeded) != len(churnOperations) {
			t.Errorf("only these operations succeeded: %v", succeeded)
		}
	})
}

func churnAndCompare(t *testing.T, f *trackedFixture, seed uint64, succeeded map[string]bool) {
	const rounds = 150
	c := churn{rand.New(rand.NewPCG(seed, 0)), f.dir, f.dir + ".outside"}
	must(t, os.Mkdir(c.outside, 0o755))
	incremental := 0
	for round := range rounds {
		var done []string
		for range 1 + c.IntN(3) {
			if name, err := c.step(); err == nil {
				done, succeeded[name] = append(done, name), true
			}
		}
		if round == rounds/2 && f.s.tracker.inotify != nil && !f.untracked {
			f.overflow(func() { _, _ = c.step() })
		}
		if round > rounds*2/3 && round%3 == 0 { // earlier rounds depend on the seed alone
			c.overlap(f)
		}
		if f.check(fmt.Sprintf("round %d %q", round, done)).FullWalk == "" {
			incremental++
		}
	}
	if incremental < rounds/2 && !f.untracked {
		t.Errorf("only %d snapshots were incremental", incremental)
	}
}

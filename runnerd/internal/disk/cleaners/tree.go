package cleaners

import (
	"errors"
	"io/fs"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// maxPath limits the part of a path below a tree's root, so that a count does not depend on where the tree is.
const maxPath = 2048

// localFileSystems report every deletion to inotify. The last is ZFS.
var localFileSystems = []int64{unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC, unix.TMPFS_MAGIC, unix.F2FS_SUPER_MAGIC, unix.OVERLAYFS_SUPER_MAGIC, 0x2fc12fc1}

// Tree remembers that some directories, which must not change, were complete. The zero value is ready.
type Tree struct {
	mu   sync.Mutex
	seal *Seal
	// checked is the start of the last check that passed.
	checked time.Time
}

// Intact returns the result of verify, which must read directories through the Seal. After a success, it
// calls verify again only if one of those may have lost an entry.
func (t *Tree) Intact(w *Watcher, verify func(*Seal) (bool, error)) (bool, error) {
	asked := time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.checked.After(asked) {
		return true, nil
	}
	began := time.Now()
	if t.seal == nil || t.seal.broken() {
		seal := &Seal{watcher: w}
		t.rest()
		if ok, err := verify(seal); !ok || err != nil {
			w.remove(seal)
			return false, err
		}
		t.seal = seal
	}
	t.checked = began
	return true, nil
}

// Rest frees the watches. The next check reads the tree again.
func (t *Tree) Rest() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.rest()
}

func (t *Tree) rest() {
	if t.seal != nil {
		t.seal.watcher.remove(t.seal)
		t.seal = nil
	}
}

// Seal notices deletions in the directories that were read through it. The zero value only reads.
type Seal struct {
	// Changed is the latest change time of those directories.
	Changed time.Time

	watcher *Watcher
	// local is nil before the first directory.
	local   *bool
	watches []int
	polled  []stamp
	// notified is guarded by the watcher's lock.
	notified bool
}

// stamp has zeros for a directory that is missing.
type stamp struct {
	dir     string
	inode   uint64
	changed unix.Timespec
}

func stampOf(dir string) stamp {
	var st unix.Stat_t
	_ = unix.Lstat(dir, &st)
	return stamp{dir, st.Ino, st.Ctim}
}

func (s *Seal) broken() bool {
	return s.watcher.notified(s) || slices.ContainsFunc(s.polled, func(was stamp) bool { return stampOf(was.dir) != was })
}

func (s *Seal) cover(dir string) {
	if s.local == nil {
		var st unix.Statfs_t
		s.local = new(unix.Statfs(dir, &st) == nil && slices.Contains(localFileSystems, st.Type))
	}
	now := stampOf(dir)
	if changed := time.Unix(now.changed.Unix()); changed.After(s.Changed) {
		s.Changed = changed
	}
	if !*s.local || !s.watcher.add(s, dir) {
		s.polled = append(s.polled, now)
	}
}

// List returns a directory's entries. One that is missing, or closed to the daemon's user, has none.
func (s *Seal) List(dir string) ([]fs.DirEntry, error) {
	if s.watcher != nil {
		s.cover(dir)
	}
	fd, err := unix.Open(dir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	var entries []fs.DirEntry
	if err == nil {
		file := os.NewFile(uintptr(fd), dir)
		defer file.Close()
		entries, err = file.ReadDir(-1)
	}
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		return nil, nil
	}
	return entries, err
}

// Count returns the number of entries below root. It follows no link.
func (s *Seal) Count(root string) (n int64, _ error) {
	for queue := []string{root}; len(queue) > 0; queue = queue[1:] {
		entries, err := s.List(queue[0])
		if err != nil {
			return 0, err
		}
		n += int64(len(entries))
		for _, e := range entries {
			if e.IsDir() && len(queue[0])-len(root) < maxPath {
				queue = append(queue, queue[0]+"/"+e.Name())
			}
		}
	}
	return n, nil
}

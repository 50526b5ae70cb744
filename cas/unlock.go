package cas

import (
	"os"
	"slices"
	"strconv"
	"sync"

	"golang.org/x/sys/unix"
)

// unlocked holds the entries to which a walk gave the owner's read permission; see
// SnapshotOptions.Unlock. They stay readable until the walk has read everything.
type unlocked struct {
	mu      sync.Mutex
	inOrder []*unlockedEntry // a directory precedes its entries
	byInode map[uint64]*unlockedEntry
}

type unlockedEntry struct {
	parent *dirRef
	name   string
	id     statID // before the unlock, and with the new ctime after the relock
	racy   bool
}

// neededToRead returns the owner's permission bits that a walk needs.
func (id *statID) neededToRead() uint32 {
	if id.isDir() {
		return unix.S_IRUSR | unix.S_IXUSR
	}
	return unix.S_IRUSR
}

// unlock makes the entry with status id readable if its owner, this process, closed it.
func (w *walker) unlock(parent *dirRef, dirfd int, name string, id *statID) {
	if !w.opt.Unlock || id.mode&id.neededToRead() == id.neededToRead() || os.Geteuid() == 0 || w.opt.Writers.active() {
		return
	}
	u := &w.unlocked
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.byInode[id.ino] != nil { // another name of the file
		return
	}
	x := &unlockedEntry{parent: parent, name: name, id: *id, racy: id.racy(w.clock())}
	if _, ok := w.tree.changeMode(dirfd, x, id.mode, id.mode|id.neededToRead()); ok {
		if u.byInode == nil {
			u.byInode = map[uint64]*unlockedEntry{}
		}
		u.inOrder, u.byInode[id.ino] = append(u.inOrder, x), x
	}
}

// relock restores the modes on disk and in the walk's result.
func (w *walker) relock(root *dirWork) {
	if len(w.unlocked.inOrder) == 0 {
		return
	}
	for _, x := range slices.Backward(w.unlocked.inOrder) {
		ok := false
		if dirfd, err := x.parent.acquire(); err == nil {
			var now statID
			now, ok = w.tree.changeMode(dirfd, x, x.id.mode|x.id.neededToRead(), x.id.mode)
			x.id.ctime = now.ctime
			x.parent.release()
		}
		x.racy = x.racy || !ok
	}
	w.unlocked.correct(root)
}

// correct replaces the statuses below d that were read while their inodes were unlocked.
func (u *unlocked) correct(d *dirWork) {
	if x := u.byInode[d.id.ino]; x != nil {
		d.id.mode, d.id.ctime = x.id.mode, x.id.ctime
	}
	for i := range d.entries {
		if n := d.entries[i]; n.id.isRegular() && u.byInode[n.id.ino] != nil {
			x := u.byInode[n.id.ino]
			n.id.mode, n.id.ctime = x.id.mode, x.id.ctime
			n.racy = x.racy || n.id != x.id || n.skip != 0
			d.own()
			d.entries[i] = n
		}
	}
	for _, kid := range d.kids {
		u.correct(kid)
	}
}

// changeMode sets the mode of x and returns its new status. It does nothing unless the
// name still has x's inode with the mode from.
func (t *dirTree) changeMode(dirfd int, x *unlockedEntry, from, to uint32) (statID, bool) {
	fd, err := t.openAt(dirfd, x.name, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC)
	if err != nil {
		return statID{}, false
	}
	defer unix.Close(fd)
	var st unix.Stat_t
	if unix.Fstat(fd, &st) != nil || st.Dev != x.id.dev || st.Ino != x.id.ino || st.Mode != from {
		return statID{}, false
	}
	if unix.Chmod("/proc/self/fd/"+strconv.Itoa(fd), to&^unix.S_IFMT) != nil {
		return statID{}, false
	}
	_ = unix.Fstat(fd, &st) // an old ctime only has the entry read again
	return statIDOf(&st), true
}

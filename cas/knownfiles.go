package cas

import (
	"sync"

	"golang.org/x/sys/unix"

	"skerry.internal/cas/internal/watch"
	"skerry.internal/internal/linux/openfile"
)

// knownFile is the content of a large file, whatever its name. A rename changes the
// ctime as a write does, so the status cannot show that the content is the same.
// Events can: every writer causes one, at the latest before its descriptor stops
// blocking a lease.
type knownFile struct {
	inode  *watch.Group
	id     statID
	digest Digest
	extra  fileExtra
}

// knownFiles has the large files of a tracked tree, by inode number.
type knownFiles struct {
	mu    sync.Mutex
	byIno map[uint64]*knownFile
}

// swap makes f the entry of an inode, and hands the previous one to the caller.
// Either can be nil.
func (k *knownFiles) swap(ino uint64, f *knownFile) *knownFile {
	k.mu.Lock()
	defer k.mu.Unlock()
	old := k.byIno[ino]
	switch {
	case f == nil:
		delete(k.byIno, ino)
	case k.byIno == nil:
		k.byIno = map[uint64]*knownFile{ino: f}
	default:
		k.byIno[ino] = f
	}
	return old
}

func (k *knownFiles) has(ino uint64) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.byIno[ino] != nil
}

func (k *knownFiles) keep(f *knownFile) { k.swap(f.id.ino, f).release() }

func (k *knownFiles) forget(f *knownFile) { k.swap(f.id.ino, nil).release() }

// clear must not be called during a walk.
func (k *knownFiles) clear() {
	for _, f := range k.byIno {
		k.forget(f)
	}
}

// release ends the watch. f may be nil.
func (f *knownFile) release() {
	if f != nil {
		f.inode.Clear()
	}
}

// canKnow reports whether the walk keeps a knownFile for an entry.
func (w *walker) canKnow(n *node) bool {
	return w.tracked != nil && n.id.isRegular() && n.id.size >= ChunkedFrom && !w.tracked.tree.limited.Load()
}

// watchFile precedes the reading of n, which is open as fd. It can return nil.
func (w *walker) watchFile(n *node, fd int) *knownFile {
	if !w.canKnow(n) {
		return nil
	}
	f := &knownFile{}
	f.inode = w.tracked.tree.events.NewContentGroup(f)
	if _, err := f.inode.Add(fd, ""); err != nil {
		f.release()
		return nil
	}
	return f
}

// rememberFile takes over f, and gives it the content of n if that is valid.
func (w *walker) rememberFile(f *knownFile, n *node, valid bool) {
	if f == nil || !valid || n.chunks().IsZero() {
		f.release()
		return
	}
	f.id, f.digest, f.extra = n.id, n.digest, *n.file
	w.tracked.tree.files.keep(f)
}

// rememberCached is for an entry of dir that the stat cache vouches for. Only the
// timestamps can show a write that came before the watch.
func (w *walker) rememberCached(n *node, dir int) {
	if !w.stamped || !w.canKnow(n) || w.tracked.tree.files.has(n.id.ino) {
		return
	}
	fd, err := w.tree.openFileAt(dir, n.name)
	if err != nil {
		return
	}
	defer unix.Close(fd)
	f := w.watchFile(n, fd)
	var st unix.Stat_t
	w.rememberFile(f, n, unix.Fstat(fd, &st) == nil && statIDOf(&st) == n.id)
}

// recallFile fills in the content of n, which is open as fd, if nothing but renames
// have happened to it since it was read.
func (w *walker) recallFile(n *node, fd int) bool {
	if !w.canKnow(n) {
		return false
	}
	files := &w.tracked.tree.files
	f := files.swap(n.id.ino, nil)
	if f == nil {
		return false
	}
	id := n.id
	id.ctime = f.id.ctime
	// The lease comes first: once it is granted, all earlier writers' events are queued.
	if id != f.id || !openfile.Idle(fd) || f.inode.Changed() || !w.hasChunks(f.extra.chunks) {
		f.release()
		return false
	}
	n.digest, n.file = f.digest, new(f.extra)
	files.keep(f)
	return true
}

// hasChunks touches a chunk list. A file that was outside the tree for a while may
// have lost its content to garbage collection.
func (w *walker) hasChunks(list Digest) bool {
	if !w.store.hit(list, roleList) {
		return false
	}
	ok, err := w.store.whole(w.ctx, KindChunkList, list)
	return ok && err == nil
}

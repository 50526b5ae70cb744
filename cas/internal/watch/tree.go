package watch

import (
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sys/unix"
)

var (
	// ErrFileSystem means that the file system may change without an event.
	ErrFileSystem = errors.New("the file system does not report all changes")
	// ErrLimit means that no more inodes can be watched.
	ErrLimit = errors.New("too many watches")
)

// Tree collects the changes of groups on one file system.
type Tree struct {
	queue   *Queue // its mu guards the rest
	changed map[*Group]bool
	inodes  map[Tag]bool // with an event since the last Take
	taken   map[Tag]bool // with an event before it
	losses  uint64
}

// NewTree prepares for watching below the open directory dir.
func (q *Queue) NewTree(dir int) (*Tree, error) {
	var fs unix.Statfs_t
	if err := unix.Fstatfs(dir, &fs); err != nil {
		return nil, err
	}
	// Network and FUSE file systems change elsewhere. Overlayfs closes its own file
	// while a mapping of it can still be written.
	if !slices.Contains([]uint32{unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC, unix.TMPFS_MAGIC}, uint32(fs.Type)) {
		return nil, ErrFileSystem
	}
	if err := q.backend.cover(dir); err != nil {
		return nil, err
	}
	t := &Tree{queue: q, changed: map[*Group]bool{}}
	t.Take() // earlier losses do not concern it
	if err := t.probe(dir); err != nil {
		return nil, fmt.Errorf("probe events: %w", err)
	}
	return t, nil
}

// probe checks that a change to an unnamed file is reported.
func (t *Tree) probe(dir int) error {
	fd, err := unix.Openat(dir, ".", unix.O_TMPFILE|unix.O_RDWR|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	g := t.NewGroup(nil)
	defer g.Clear()
	if _, err := g.Add(fd, ""); err != nil {
		return err
	}
	if err := unix.Fchmod(fd, 0o400); err != nil {
		return err
	}
	if !g.Changed() {
		return ErrFileSystem
	}
	return nil
}

// Take returns the owners of the groups that changed since the last call. If
// complete is false, events were lost and any group may have changed.
func (t *Tree) Take() (owners []any, complete bool) {
	q := t.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	owners, complete = t.pending()
	t.changed, t.losses = map[*Group]bool{}, q.losses
	t.taken, t.inodes = t.inodes, map[Tag]bool{}
	return owners, complete
}

// Peek returns what Take would, and leaves it there.
func (t *Tree) Peek() (owners []any, complete bool) {
	t.queue.mu.Lock()
	defer t.queue.mu.Unlock()
	return t.pending()
}

// pending needs the queue's mu.
func (t *Tree) pending() (owners []any, complete bool) {
	t.queue.drain()
	for g := range t.changed {
		owners = append(owners, g.owner)
	}
	return owners, t.losses == t.queue.losses
}

// Reported says whether the last Take included an event of the inode. It must not
// be called concurrently with Take.
func (t *Tree) Reported(tag Tag) bool { return t.taken[tag] }

// Group is a set of inodes whose changes are reported together. One goroutine at a
// time may use it.
type Group struct {
	tree           *Tree
	owner          any
	keys           []Key
	ignoresRenames bool
}

// NewGroup returns an empty group. The caller must Clear it when done.
func (t *Tree) NewGroup(owner any) *Group { return &Group{tree: t, owner: owner} }

// NewContentGroup is NewGroup for inodes whose renames are not changes.
func (t *Tree) NewContentGroup(owner any) *Group {
	return &Group{tree: t, owner: owner, ignoresRenames: true}
}

// report records an event. The caller holds the queue's mu.
func (g *Group) report(k Key, renamed bool) {
	if !renamed || !g.ignoresRenames {
		g.tree.changed[g], g.tree.inodes[Tag(k)] = true, true
	}
}

// Add watches the inode that name in dir has now, or dir itself if name is empty.
// Only later changes are reported, so read the inode's status afterwards.
func (g *Group) Add(dir int, name string) (Key, error) {
	q := g.tree.queue
	q.removing.RLock()
	defer q.removing.RUnlock()
	k, err := q.backend.add(dir, name)
	if err != nil {
		return 0, err
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	before := len(q.first)
	q.join(k, g) // also over the limit, so that Clear removes the watch
	if len(q.first) > max(before, q.limit) {
		return 0, ErrLimit
	}
	return k, nil
}

// Len counts the inodes added since Clear, including deleted ones.
func (g *Group) Len() int { return len(g.keys) }

// Mark has the next Take report the group.
func (g *Group) Mark() {
	g.tree.queue.mu.Lock()
	defer g.tree.queue.mu.Unlock()
	g.tree.changed[g] = true
}

// Changed reports whether the next Take will report the group or lost events.
func (g *Group) Changed() bool {
	q := g.tree.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	q.drain()
	return g.tree.changed[g] || g.tree.losses != q.losses
}

// Clear removes all inodes and forgets their changes.
func (g *Group) Clear() {
	q := g.tree.queue
	q.removing.Lock()
	defer q.removing.Unlock()
	q.mu.Lock()
	defer q.mu.Unlock()
	for keys := range slices.Chunk(g.keys, 1024) {
		for _, k := range keys {
			q.leave(k, g)
		}
		q.drain() // inotify queues an event for each removal
	}
	g.keys = nil
	delete(g.tree.changed, g)
}

package extras

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"skerry.internal/cas"
)

const (
	userPrefix = "user."
	// maxAttribute is the kernel's limit for one value, and for the list of names.
	maxAttribute = 64 << 10
)

var errTooLarge = fmt.Errorf("the special files and attributes of the workspace take more than %d MiB", maxBytes>>20)

// Source is a directory whose snapshot has been committed.
type Source struct {
	Dir    string
	Owner  Owner
	Commit string
	// Plain says that the snapshot has reported no extras, so that only Dir itself needs to be read.
	Plain bool
}

// Read collects a directory's extras. It fails only if ctx ends, and notes any other failure in Lacks.
func Read(ctx context.Context, from Source) (*Set, error) {
	r := reader{from: from, set: &Set{Version: version, Commit: from.Commit}, buffer: make([]byte, maxAttribute)}
	if size, err := unix.Getxattr(filepath.Dir(from.Dir), defaultACL, r.buffer); err == nil { // most hosts have none
		r.ofHost = othersIn(r.buffer[:size], from.Owner)
	}
	r.set.Root = r.visit(ctx, unix.AT_FDCWD, from.Dir, nil)
	return r.set, ctx.Err()
}

type reader struct {
	from   Source
	set    *Set
	buffer []byte
	// device is the root's. Like a snapshot, Read stays on that file system.
	device uint64
	// ofHost are the names that the directory inherits from the host. ACLs with them belong to the host, and stay there.
	ofHost []aclName
	// used counts toward maxBytes.
	used int
}

func (r *reader) visit(ctx context.Context, dir int, name string, path []string) entry {
	var e entry
	n, err := openInode(dir, name)
	if err == nil {
		err = errors.Join(r.read(ctx, n, &e, path), n.close())
	}
	if err != nil {
		r.lack(path, err)
	}
	return e
}

func (r *reader) lack(path []string, what error) {
	if r.set.Lacks == "" {
		r.set.Lacks = describe(path, what)
	}
}

func (r *reader) read(ctx context.Context, n *inode, e *entry, path []string) error {
	if len(path) == 0 {
		r.device = n.stat.Dev
	}
	switch n.kind() {
	case unix.S_IFLNK:
		return nil
	case unix.S_IFREG:
		return r.readMetadata(n, e, path)
	case unix.S_IFDIR:
		if n.stat.Dev != r.device || len(path) > maxDepth {
			return nil // the snapshot reports it as omitted
		}
		if err := r.readMetadata(n, e, path); err != nil || r.from.Plain {
			return err
		}
		return r.readChildren(ctx, n, e, path)
	}
	return r.readSpecial(n, e, path)
}

func (r *reader) readSpecial(n *inode, e *entry, path []string) error {
	if n.kind() == unix.S_IFBLK || n.stat.Rdev != 0 {
		return errors.New("a device")
	}
	e.Special = &special{Mode: n.stat.Mode &^ extraBits, Sec: n.stat.Mtim.Sec, Nsec: n.stat.Mtim.Nsec}
	if err := r.readMetadata(n, e, path); err != nil {
		return err
	}
	if n.kind() == unix.S_IFIFO && n.stat.Nlink > 1 {
		return errors.New("the hard links of a FIFO")
	}
	return nil
}

func (r *reader) readChildren(ctx context.Context, n *inode, e *entry, path []string) error {
	if err := n.unlock(0o500); err != nil {
		return err
	}
	names, err := n.names()
	if err != nil {
		return err
	}
	slices.Sort(names)
	for _, name := range names {
		if err := ctx.Err(); err != nil {
			return err
		}
		if r.used > maxBytes {
			return errTooLarge
		}
		child := r.visit(ctx, n.fd, name, append(path, name))
		if !child.empty() {
			child.Name = []byte(name)
			r.used += entryBytes + len(name)
			e.Children = append(e.Children, child)
		}
	}
	return nil
}

func (r *reader) readMetadata(n *inode, e *entry, path []string) error {
	e.Bits = n.stat.Mode & extraBits
	size, err := unix.Listxattr(n.path(), r.buffer)
	if errors.Is(err, unix.ENOTSUP) {
		return nil
	}
	if err != nil || size == 0 {
		return err
	}
	names := strings.Split(string(r.buffer[:size-1]), "\x00")
	slices.Sort(names)
	for name, list := range map[string]*acl{accessACL: &e.ACL, defaultACL: &e.DefaultACL} {
		if !slices.Contains(names, name) {
			continue
		}
		size, err := unix.Getxattr(n.path(), name, r.buffer)
		if err != nil {
			return err
		}
		*list = parseACL(r.buffer[:size], r.from.Owner)
		isAgents := func(other aclName) bool { return !slices.Contains(r.ofHost, other) }
		if slices.ContainsFunc(othersIn(r.buffer[:size], r.from.Owner), isAgents) {
			r.lack(path, errors.New("its ACL, which names another user or group"))
		}
	}
	return r.readAttributes(n, e, slices.DeleteFunc(names, func(name string) bool { return !strings.HasPrefix(name, userPrefix) }))
}

// readAttributes keeps the attributes that a snapshot cannot. All of them count toward
// maxBytes, because a snapshot drops arbitrary ones from a tree that has more.
func (r *reader) readAttributes(n *inode, e *entry, names []string) error {
	if len(names) == 0 {
		return nil
	}
	if err := n.unlock(0o400); err != nil {
		return err
	}
	var all []cas.Xattr
	for _, name := range names {
		size, err := unix.Getxattr(n.path(), name, r.buffer)
		if err != nil {
			return err
		}
		r.used += len(name) + size
		if r.used > maxBytes {
			return errTooLarge
		}
		all = append(all, cas.Xattr{Name: name, Value: string(r.buffer[:size])})
	}
	if cas.ValidXattrs(all) {
		return nil
	}
	for _, x := range all {
		r.used += entryBytes
		e.Attributes = append(e.Attributes, attribute{Name: []byte(x.Name), Value: []byte(x.Value)})
	}
	return nil
}

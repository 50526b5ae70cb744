package extras

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

var errMalformed = errors.New("its record is malformed")

// Apply gives the extras to dir, which has the files of the set's commit. It continues after a failure.
// It returns a description of the first thing that dir still lacks, or "".
//
// The set comes from another runner. Whatever it says, Apply changes nothing outside dir and creates no device.
func (s *Set) Apply(dir string, owner Owner) (lacks string) {
	w := writer{owner: owner, lacks: s.Lacks}
	w.visit(unix.AT_FDCWD, dir, &s.Root, nil)
	return w.lacks
}

// ClearBits removes the set's set-id and sticky bits from dir, as far as it can. A restore
// rewrites all files of a directory that has such bits, and otherwise only those that differ.
func (s *Set) ClearBits(dir string) {
	w := writer{clears: true}
	w.visit(unix.AT_FDCWD, dir, &s.Root, nil)
}

type writer struct {
	owner Owner
	// clears makes it remove bits, and add nothing.
	clears bool
	lacks  string
}

func (w *writer) note(path []string, err error) {
	if err != nil && w.lacks == "" {
		w.lacks = describe(path, err)
	}
}

func (w *writer) visit(dir int, name string, e *entry, path []string) {
	if e.Special != nil && !w.clears {
		if err := w.create(dir, name, e.Special); err != nil {
			w.note(path, err)
			return
		}
	}
	n, err := openInode(dir, name)
	if err == nil {
		err = errors.Join(w.write(n, e, path), n.close())
	}
	w.note(path, err)
}

func (w *writer) create(dir int, name string, s *special) error {
	kind := s.Mode & unix.S_IFMT
	if !slices.Contains([]uint32{unix.S_IFIFO, unix.S_IFSOCK, unix.S_IFCHR}, kind) {
		return errMalformed
	}
	err := unix.Mknodat(dir, name, kind, 0)
	if errors.Is(err, unix.EEXIST) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("a special file: %w", err)
	}
	if os.Geteuid() != 0 {
		return nil
	}
	return unix.Fchownat(dir, name, w.owner.UID, w.owner.GID, unix.AT_SYMLINK_NOFOLLOW)
}

func (w *writer) write(n *inode, e *entry, path []string) error {
	otherKind := e.Special != nil && n.kind() != e.Special.Mode&unix.S_IFMT
	if otherKind || n.kind() == unix.S_IFLNK || len(path) > maxDepth+1 {
		return errMalformed
	}
	// Children come first, so that new ones do not inherit the default ACL.
	if err := w.writeChildren(n, e, path); err != nil {
		return err
	}
	mode := n.stat.Mode & permBits
	if w.clears {
		return n.setMode(mode)
	}
	err := w.writeAttributes(n, e)
	if s := e.Special; s != nil {
		mode = s.Mode & permBits
		err = errors.Join(err, n.setTime(unix.Timespec{Sec: s.Sec, Nsec: s.Nsec}))
	}
	return errors.Join(err, n.setMode(mode|e.Bits&extraBits))
}

func (w *writer) writeChildren(n *inode, e *entry, path []string) error {
	if len(e.Children) == 0 {
		return nil
	}
	if n.kind() != unix.S_IFDIR {
		return errMalformed
	}
	if err := n.unlock(0o700); err != nil {
		return err
	}
	for i := range e.Children {
		name := string(e.Children[i].Name)
		if name == "." || name == ".." || strings.Contains(name, "/") {
			w.note(path, errMalformed)
			continue
		}
		w.visit(n.fd, name, &e.Children[i], append(path, name))
	}
	return n.setTime(n.stat.Mtim) // a new special file has changed it
}

func (w *writer) writeAttributes(n *inode, e *entry) error {
	for name, list := range map[string]acl{accessACL: e.ACL, defaultACL: e.DefaultACL} {
		if len(list) == 0 {
			continue
		}
		if err := unix.Setxattr(n.path(), name, list.encode(w.owner), 0); err != nil {
			return fmt.Errorf("its ACL: %w", err)
		}
	}
	if len(e.Attributes) == 0 {
		return nil
	}
	if err := n.unlock(0o200); err != nil {
		return err
	}
	for _, a := range e.Attributes {
		if !strings.HasPrefix(string(a.Name), userPrefix) {
			return errMalformed
		}
		if err := unix.Setxattr(n.path(), string(a.Name), a.Value, 0); err != nil {
			return fmt.Errorf("its extended attributes: %w", err)
		}
	}
	return nil
}

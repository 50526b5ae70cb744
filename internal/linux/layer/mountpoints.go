package layer

import (
	"fmt"
	"os"
	"path"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/ondemand"
)

// FlatTree is a read-only root that gets mount points. Its methods take absolute paths, and follow the links
// in them, except one at the end.
type FlatTree interface {
	// Lstat returns a file's type, such as unix.S_IFDIR, and a link's target. The type is 0 if there is no file.
	Lstat(name string) (kind uint32, target string)
	// Remove also removes what is below a directory.
	Remove(name string) error
	// Create makes an empty file or directory.
	Create(name string, mode uint32) error
}

// AddMountPoints makes each of some paths a directory or a regular file. It replaces whatever is in the way,
// except a relative link to a parent directory, such as /lib.
//
// Such a link can lead to a file that is in the way, even to itself. So all removals come first, and are
// repeated until the links that are left work.
func AddMountPoints(t FlatTree, points ondemand.MountPoints) error {
	p := pointMaker{tree: t, removed: true}
	for p.removed {
		p.removed = false
		if err := p.all(points); err != nil {
			return err
		}
	}
	p.creates = true
	return p.all(points)
}

type pointMaker struct {
	tree             FlatTree
	creates, removed bool
}

func (p *pointMaker) all(points ondemand.MountPoints) error {
	for i, name := range slices.Concat(points.Dirs, points.Files) {
		mode := uint32(unix.S_IFDIR | 0o755)
		if i >= len(points.Dirs) {
			mode = unix.S_IFREG | 0o644
		}
		if err := p.point(path.Clean(name), mode); err != nil {
			return fmt.Errorf("create the mount point %w", at(name, err))
		}
	}
	return nil
}

func (p *pointMaker) point(name string, mode uint32) error {
	if parent := path.Dir(name); parent != name && !p.isLinkedDir(parent) {
		if err := p.point(parent, unix.S_IFDIR|0o755); err != nil {
			return err
		}
	}
	kind, _ := p.tree.Lstat(name)
	if kind == mode&unix.S_IFMT {
		return nil
	}
	if kind != 0 {
		p.removed = true
		if err := p.tree.Remove(name); err != nil {
			return err
		}
	}
	if !p.creates {
		return nil
	}
	return p.tree.Create(name, mode)
}

func (p *pointMaker) isLinkedDir(name string) bool {
	_, target := p.tree.Lstat(name)
	if target == "" || path.IsAbs(target) || strings.Contains(target, "..") {
		return false
	}
	kind, _ := p.tree.Lstat(path.Join(path.Dir(name), target))
	return kind == unix.S_IFDIR
}

// helperRoot is the FlatTree of a confined helper.
type helperRoot struct{}

func (helperRoot) Lstat(name string) (kind uint32, target string) {
	var st unix.Stat_t
	if unix.Lstat(name, &st) != nil {
		return 0, "" // Create reports why
	}
	target, _ = os.Readlink(name)
	return st.Mode & unix.S_IFMT, target
}

func (helperRoot) Remove(name string) error { return os.RemoveAll(name) }

func (helperRoot) Create(name string, mode uint32) error {
	if mode&unix.S_IFMT == unix.S_IFDIR {
		return unix.Mkdir(name, mode&0o777)
	}
	return unix.Mknod(name, mode, 0)
}

package files

import (
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"syscall"

	"skerry.internal/internal/linux/bindcopy"
)

// source is the client's side of a bind. dir is the name of root: top, or the directory of a single file.
type source struct {
	root     *os.Root
	top, dir string
}

// client has sources that do not overlap.
type client []source

// add takes outer mounts first. It follows no link, because a container can make one through another bind.
func (c *client) add(m mount) error {
	info, err := os.Lstat("/" + m.Top)
	if err != nil {
		return err
	}
	if nameOf("/"+m.Top) != m.Top || info.IsDir() == m.IsFile || info.Mode().IsRegular() != m.IsFile {
		return fs.ErrNotExist
	}
	if c.of(m.Top).root != nil {
		return nil
	}
	s := source{top: m.Top, dir: m.Top}
	if m.IsFile {
		s.dir = path.Dir(m.Top)
	}
	if s.root, err = os.OpenRoot("/" + s.dir); err != nil {
		return err
	}
	*c = append(*c, s)
	return nil
}

func (c client) close() {
	for _, s := range c {
		_ = s.root.Close()
	}
}

func (c client) of(name string) source {
	if i := slices.IndexFunc(c, func(s source) bool { return within(name, s.top) }); i >= 0 {
		return c[i]
	}
	return source{}
}

// path returns that of a name in root.
func (s source) path(name string) string {
	if name == s.dir {
		return "."
	}
	return strings.TrimPrefix(name, s.dir+"/")
}

func (s source) stampOf(name string, info fs.FileInfo) (stamp, error) {
	switch info.Mode().Type() {
	case 0:
		now := bindcopy.NewStamp(bindcopy.File, info.Mode(), info.Size(), info.ModTime(), "")
		now.Inode, now.Changed = statusOf(info)
		return now, nil
	case fs.ModeDir:
		return stamp{Type: bindcopy.Directory, Mode: info.Mode()}.Portable(), nil
	case fs.ModeSymlink:
		link, err := s.root.Readlink(s.path(name))
		return stamp{Type: bindcopy.Symlink, Link: link}, err
	}
	return stamp{Type: bindcopy.Other}, nil
}

// stamp treats a name below a link as missing.
func (s source) stamp(name string) (stamp, error) {
	if dir := path.Dir(name); name != s.dir && dir != s.dir {
		if parent, err := s.stamp(dir); err != nil || parent.Type != bindcopy.Directory {
			return stamp{}, err
		}
	}
	info, err := s.root.Lstat(s.path(name))
	if err != nil {
		return stamp{}, unlessGone(err)
	}
	return s.stampOf(name, info)
}

func (s source) open(name string, flags int) (*os.File, error) {
	return s.root.OpenFile(s.path(name), flags|syscall.O_NONBLOCK, 0)
}

// walk visits a name, whose stamp is now, and what is below it unless visit returns false.
func (s source) walk(name string, now stamp, visit func(string, stamp) (bool, error)) error {
	if descend, err := visit(name, now); err != nil || !descend || now.Type != bindcopy.Directory {
		return err
	}
	dir, err := s.open(name, os.O_RDONLY)
	if err != nil {
		return about(name, err)
	}
	defer dir.Close()
	entries, err := dir.Readdir(-1)
	for _, info := range entries {
		child := path.Join(name, info.Name())
		now, err := s.stampOf(child, info)
		if err == nil {
			err = s.walk(child, now, visit)
		}
		if unlessGone(err) != nil {
			return err
		}
	}
	return about(name, err)
}

// has reports whether a name, whose stamp is now, has the content that r describes.
func (s source) has(name string, now stamp, r record) bool {
	if now.Type != r.Client.Type || now.Link != r.Client.Link || now.Size != r.Client.Size {
		return false
	}
	if now.Type != bindcopy.File {
		return true
	}
	if r.Digest == "" { // its push was cut off
		return now == r.Client && !now.Recent
	}
	f, err := s.open(name, os.O_RDONLY)
	if err != nil {
		return false
	}
	defer f.Close()
	sum, err := digest(f, copyTo(io.Discard))
	return err == nil && sum == r.Digest
}

// check returns false if the name cannot be opened.
func (s source) check(name string, flags int, test func(*os.File) bool) bool {
	f, err := s.open(name, flags)
	if err != nil {
		return false
	}
	defer f.Close()
	return test(f)
}

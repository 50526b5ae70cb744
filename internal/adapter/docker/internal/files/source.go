package files

import (
	"archive/tar"
	"cmp"
	"crypto/rand"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"sync"
	"syscall"
	"time"
)

// temporaryPrefix is also that of uploads in an instance.
const temporaryPrefix = ".skerry-upload-"

// clientMu is held from the check of a client's file to its change, because containers can share a directory.
var clientMu sync.Mutex

// source is the client's side of a bind. For a single file, root is its directory and top is its name.
type source struct {
	root *os.Root
	top  string
}

// openSource follows links only the first time, because a container can make one through another bind.
func (b *bind) openSource() (source, error) {
	clientMu.Lock()
	defer clientMu.Unlock()
	resolved, err := filepath.EvalSymlinks(cmp.Or(b.Resolved, b.Source))
	if err != nil {
		return source{}, err
	}
	info, err := os.Lstat(resolved)
	switch {
	case err != nil:
		return source{}, err
	case !info.IsDir() && !info.Mode().IsRegular():
		return source{}, errors.New("a socket, pipe or device cannot be copied; name a file or a directory")
	case b.Resolved != "" && (resolved != b.Resolved || b.IsFile == info.IsDir()):
		return source{}, fs.ErrNotExist
	}
	b.Resolved, b.IsFile = resolved, !info.IsDir()
	dir, top := resolved, "."
	if b.IsFile {
		dir, top = filepath.Split(resolved)
	}
	root, err := os.OpenRoot(dir)
	return source{root, top}, err
}

func (s source) path(name string) string { return path.Join(s.top, name) }

func (s source) stampOf(name string, info fs.FileInfo) (_ stamp, err error) {
	kind, link := byte(tar.TypeFifo), ""
	switch info.Mode().Type() {
	case 0:
		kind = tar.TypeReg
	case fs.ModeDir:
		kind = tar.TypeDir
	case fs.ModeSymlink:
		kind = tar.TypeSymlink
		link, err = s.root.Readlink(s.path(name))
	}
	return newStamp(kind, info.Mode(), info.Size(), info.ModTime(), link), err
}

// stamp treats a name below a link as missing.
func (s source) stamp(name string) (stamp, error) {
	if dir := path.Dir(name); dir != "." {
		if parent, err := s.stamp(dir); err != nil || parent.Type != tar.TypeDir {
			return stamp{}, err
		}
	}
	info, err := s.root.Lstat(s.path(name))
	if err != nil {
		return stamp{}, unlessGone(err)
	}
	return s.stampOf(name, info)
}

func unlessGone(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

func (s source) open(name string) (*os.File, error) {
	return s.root.OpenFile(s.path(name), os.O_RDONLY|syscall.O_NONBLOCK, 0)
}

// has reports whether a name, whose stamp is now, has the content that r describes.
func (s source) has(name string, now stamp, r record) bool {
	if now.Type != r.Client.Type || now.Link != r.Client.Link || now.Size != r.Client.Size {
		return false
	}
	if now.Type != tar.TypeReg {
		return true
	}
	f, err := s.open(name)
	if err != nil {
		return false
	}
	defer f.Close()
	sum, err := digest(f, copyTo(io.Discard))
	return err == nil && sum == r.Digest
}

// stage writes a file under a temporary name, which the caller removes even after an error.
func (s source) stage(name string, want stamp, content io.Reader) (temporary string, r record, err error) {
	dir := path.Dir(name)
	if parent, _ := s.stamp(dir); parent.Type != tar.TypeDir {
		dir = "."
	}
	temporary = path.Join(dir, temporaryPrefix+rand.Text())
	f, err := s.root.OpenFile(temporary, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return temporary, r, err
	}
	r.Container = want
	r.Digest, err = digest(content, copyTo(f))
	if err := errors.Join(err, f.Close()); err != nil {
		return temporary, r, err
	}
	if err := s.setMetadata(temporary, stamp{}, want); err != nil {
		return temporary, r, err
	}
	r.Client, err = source{s.root, "."}.stamp(temporary)
	return temporary, r, err
}

// setMetadata applies what differs between two stamps to a path in root. The owner keeps the access that copies need.
func (s source) setMetadata(at string, was, want stamp) (err error) {
	if want.Time != was.Time {
		err = s.root.Chtimes(at, time.Time{}, time.Unix(0, want.Time))
	}
	if err != nil || want.Mode == was.Mode {
		return err
	}
	if want.Type == tar.TypeDir {
		want.Mode |= 0o700
	}
	return s.root.Chmod(at, want.Mode|0o400)
}

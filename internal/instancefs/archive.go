package instancefs

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// pack leaves out sockets, devices, FIFOs and the sandbox's own mounts.
func pack(dir string, out io.Writer) error {
	top, err := filepath.EvalSymlinks(dir + "/")
	if err != nil {
		return err
	}
	w := tar.NewWriter(out)
	err = filepath.WalkDir(top, func(name string, e fs.DirEntry, err error) error {
		if top == "/" && slices.Contains([]string{"/proc", "/sys", "/dev", "/.skerry"}, name) {
			return filepath.SkipDir
		}
		if err == nil && name != top {
			rel, _ := filepath.Rel(top, name) // it is below top
			err = packEntry(w, name, rel, e)
		}
		if name != top && errors.Is(err, fs.ErrNotExist) { // removed meanwhile
			return nil
		}
		return err
	})
	if err != nil {
		return err
	}
	return w.Close()
}

func packEntry(w *tar.Writer, name, rel string, e fs.DirEntry) error {
	info, err := e.Info()
	if err != nil {
		return err
	}
	f := describe(rel, info)
	h := &tar.Header{Name: rel, Mode: int64(f.Mode & 0o7777), Uid: int(f.UID), Gid: int(f.GID), ModTime: f.Modified}
	switch info.Mode().Type() {
	case fs.ModeDir:
		h.Typeflag, h.Name = tar.TypeDir, rel+"/"
	case fs.ModeSymlink:
		if h.Linkname, err = os.Readlink(name); err != nil {
			return err
		}
		h.Typeflag = tar.TypeSymlink
	case 0:
		h.Typeflag, h.Size = tar.TypeReg, f.Size
		return packFile(w, h, name)
	default:
		return nil
	}
	return w.WriteHeader(h)
}

func packFile(w *tar.Writer, h *tar.Header, name string) error {
	f, err := openRegular(name)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := w.WriteHeader(h); err != nil {
		return err
	}
	if _, err = io.CopyN(w, f, h.Size); errors.Is(err, io.EOF) {
		return fmt.Errorf("%s shrank while it was read", name)
	}
	return err
}

// unpack keeps the mode of a directory that exists, and follows a link to one.
func unpack(dir string, in io.Reader) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	var made []*tar.Header
	for r := tar.NewReader(in); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return fmt.Errorf("the data is not a complete, uncompressed tar archive: %w", err)
		}
		if h.Name, err = below(dir, h.Name); err != nil {
			return err
		}
		if info, err := os.Stat(h.Name); h.Typeflag == tar.TypeDir && err == nil && info.IsDir() {
			continue
		}
		if err := unpackEntry(dir, h, r); err != nil {
			return err
		}
		if h.Typeflag == tar.TypeDir {
			made = append(made, h)
		}
	}
	_, err := io.Copy(io.Discard, in)
	for _, h := range slices.Backward(made) { // last, because a mode may forbid writing
		err = errors.Join(err, unix.Chmod(h.Name, uint32(h.Mode&0o7777)), os.Chtimes(h.Name, time.Time{}, h.ModTime))
	}
	return err
}

func below(dir, name string) (string, error) {
	if rel := "./" + strings.TrimLeft(name, "/"); filepath.IsLocal(rel) {
		return filepath.Join(dir, rel), nil
	}
	return "", fmt.Errorf("the archive's entry %.200q is outside the directory", name)
}

func unpackEntry(dir string, h *tar.Header, content io.Reader) error {
	switch h.Typeflag {
	case tar.TypeReg, tar.TypeGNUSparse:
		if err := replace(h.Name, content, uint32(h.Mode&0o7777), ownerOf(h)); err != nil {
			return err
		}
		return os.Chtimes(h.Name, time.Time{}, h.ModTime)
	case tar.TypeDir:
		return chown(h, os.MkdirAll(h.Name, 0o755))
	case tar.TypeSymlink:
		return chown(h, unpackLink(dir, h))
	case tar.TypeLink:
		return unpackLink(dir, h)
	}
	return nil // devices, FIFOs and the comments of git archive
}

// ownerOf returns the owner that an entry keeps, or nil. As with tar, only root keeps owners.
func ownerOf(h *tar.Header) *syscall.Stat_t {
	if os.Geteuid() != 0 || h.Uid == 0 && h.Gid == 0 {
		return nil
	}
	return &syscall.Stat_t{Uid: uint32(h.Uid), Gid: uint32(h.Gid)}
}

// chown gives an entry its owner, unless making it failed. An id outside the instance's range stays root.
func chown(h *tar.Header, made error) error {
	if made == nil && ownerOf(h) != nil {
		_ = os.Lchown(h.Name, h.Uid, h.Gid)
	}
	return made
}

func unpackLink(dir string, h *tar.Header) (err error) {
	link, target := os.Symlink, h.Linkname
	if h.Typeflag == tar.TypeLink {
		if target, err = below(dir, target); err != nil || target == h.Name {
			return err
		}
		link = os.Link
	}
	if err := os.MkdirAll(filepath.Dir(h.Name), 0o755); err != nil {
		return err
	}
	if err := unix.Unlink(h.Name); err != nil && !errors.Is(err, syscall.ENOENT) {
		return &os.PathError{Op: "replace", Path: h.Name, Err: err}
	}
	return link(target, h.Name)
}

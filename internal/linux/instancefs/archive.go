package instancefs

import (
	"archive/tar"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Records of tar entries, which image builds and the Docker listener use.
const (
	// paxExact applies an entry's owner and mode to a directory that exists too, and its group
	// below a set-gid directory too.
	paxExact = "SKERRY.exact"
	// paxMismatch says what to do with a directory in the place of another kind of entry, or the
	// reverse: "replace" or "refuse". A link to a directory then counts as no directory.
	paxMismatch = "SKERRY.mismatch"
	// inodePrefix starts the comment of a file with several links. Each of them is packed with
	// its content, for the readers that make no hard links.
	inodePrefix = "inode "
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
	st := info.Sys().(*syscall.Stat_t)
	h := &tar.Header{Name: rel, Mode: int64(st.Mode & 0o7777), Uid: int(st.Uid), Gid: int(st.Gid), ModTime: info.ModTime().Truncate(time.Second)}
	switch info.Mode().Type() {
	case fs.ModeDir:
		h.Typeflag, h.Name = tar.TypeDir, rel+"/"
	case fs.ModeSymlink:
		if h.Linkname, err = os.Readlink(name); err != nil {
			return err
		}
		h.Typeflag = tar.TypeSymlink
	case 0:
		h.Typeflag, h.Size = tar.TypeReg, st.Size
		if st.Nlink > 1 {
			h.PAXRecords = map[string]string{"comment": fmt.Sprintf("%s%d:%d", inodePrefix, st.Dev, st.Ino)}
		}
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
func (r Request) unpack(in io.Reader) error {
	if err := r.owner.mkdirAll(r.Path); err != nil {
		return err
	}
	made := map[string]*tar.Header{}
	for archive := tar.NewReader(in); ; {
		h, err := archive.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return fmt.Errorf("the data is not a complete, uncompressed tar archive: %w", err)
		}
		if h.Name, err = below(r.Path, h.Name); err != nil {
			return err
		}
		if err := r.resolveMismatch(h); err != nil {
			return err
		}
		if h.Typeflag == tar.TypeDir && keepsDirectory(h) {
			continue
		}
		if err := r.unpackEntry(h, archive); err != nil {
			return err
		}
		if h.Typeflag == tar.TypeDir {
			made[h.Name] = h
		}
	}
	_, err := io.Copy(io.Discard, in)
	for _, name := range slices.Backward(slices.Sorted(maps.Keys(made))) { // last, because a mode may forbid writing
		h := made[name]
		err = errors.Join(err, unix.Chmod(h.Name, uint32(h.Mode&0o7777)), os.Chtimes(h.Name, time.Time{}, h.ModTime))
	}
	return err
}

func (r Request) resolveMismatch(h *tar.Header) error {
	action := h.PAXRecords[paxMismatch]
	if action == "" || h.Name == filepath.Clean(r.Path) {
		return nil
	}
	switch info, _ := os.Lstat(h.Name); {
	case info == nil || info.IsDir() == (h.Typeflag == tar.TypeDir):
		return nil
	case action == "replace":
		return os.RemoveAll(h.Name)
	case info.IsDir():
		return fmt.Errorf("cannot overwrite directory %q with non-directory %q", h.Name, r.Path)
	}
	return fmt.Errorf("cannot overwrite non-directory %q with directory %q", h.Name, r.Path)
}

// keepsDirectory reports whether an entry's directory exists and stays as it is.
func keepsDirectory(h *tar.Header) bool {
	if info, err := os.Lstat(h.Name); err != nil || info.IsDir() && h.PAXRecords[paxExact] != "" {
		return false
	}
	info, err := os.Stat(h.Name)
	return err == nil && info.IsDir()
}

func below(dir, name string) (string, error) {
	if rel := "./" + strings.TrimLeft(name, "/"); filepath.IsLocal(rel) {
		return filepath.Join(dir, rel), nil
	}
	return "", fmt.Errorf("the archive's entry %.200q is outside the directory", name)
}

func (r Request) unpackEntry(h *tar.Header, content io.Reader) (err error) {
	o := cmp.Or(r.owner, ownerOf(h))
	switch h.Typeflag {
	case tar.TypeReg, tar.TypeGNUSparse:
		if err := r.replace(h.Name, content, uint32(h.Mode&0o7777), o); err != nil {
			return err
		}
		return os.Chtimes(h.Name, time.Time{}, h.ModTime)
	case tar.TypeDir:
		err = r.owner.mkdirAll(h.Name)
	case tar.TypeSymlink:
		err = r.unpackLink(h)
	case tar.TypeLink:
		return r.unpackLink(h)
	default: // devices, FIFOs and the comments of git archive
		return nil
	}
	if err == nil {
		o.give(h.Name)
	}
	return err
}

// ownerOf returns the owner that an entry keeps, or nil. As with tar, only root keeps owners.
func ownerOf(h *tar.Header) *owner {
	if os.Geteuid() != 0 || h.Uid == 0 && h.Gid == 0 && h.PAXRecords[paxExact] == "" {
		return nil
	}
	return &owner{h.Uid, h.Gid}
}

func (r Request) unpackLink(h *tar.Header) (err error) {
	link, target := os.Symlink, h.Linkname
	if h.Typeflag == tar.TypeLink {
		if target, err = below(r.Path, target); err != nil || target == h.Name {
			return err
		}
		link = os.Link
	}
	if err := r.owner.mkdirAll(filepath.Dir(h.Name)); err != nil {
		return err
	}
	if err := unix.Unlink(h.Name); err != nil && !errors.Is(err, syscall.ENOENT) {
		return &os.PathError{Op: "replace", Path: h.Name, Err: err}
	}
	return link(target, h.Name)
}

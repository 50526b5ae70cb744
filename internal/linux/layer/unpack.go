package layer

import (
	"archive/tar"
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

const (
	whiteoutPrefix = ".wh."
	opaqueMarker   = ".wh..wh..opq"
	// reserved is where the sandbox mounts its own files.
	reserved = "/.skerry"
	// maxDeferred limits the memory for the names of directories and whiteouts.
	maxDeferred = 256 << 20
)

// unpacker extracts a layer into the helper's root directory.
//
// The result differs from containerd's in these cases:
//
//   - A path that starts with ".." is refused. containerd keeps it inside the root.
//   - A path through a symlink whose target is not in the layer is refused if the link is absolute or
//     contains "..". containerd creates the target.
//   - The entry of a hard link does not change its file's owner, mode or time.
//   - A device is dropped, so a lower layer's file of that name stays. The device 0:0 is a whiteout in both.
//   - The modification time is also used as the access time, and a time before 1970 is kept.
type unpacker struct {
	job
	selector
	size     Size
	buf      []byte
	dirTimes map[string]unix.Timespec
	implied  impliedDirs
	last     lastDir
	pool     *os.File
	// pooled is the number of the current entry's content in the pool, or 0.
	pooled uint64
}

func (j job) unpack() (Size, error) {
	pool, err := j.Pool.open()
	if err != nil {
		return Size{}, err
	}
	if err := confine(j.Root.Dir); err != nil {
		return Size{}, err
	}
	_, _ = unix.FcntlInt(0, unix.F_SETPIPE_SZ, 1<<20) // only for speed
	u := unpacker{job: j, pool: pool, buf: make([]byte, bufferSize), dirTimes: map[string]unix.Timespec{}, selector: newSelector(), implied: impliedDirs{}}
	stream := &frames{in: bufio.NewReaderSize(os.Stdin, bufferSize)}
	archive := tar.NewReader(stream)
	for {
		h, err := archive.Next()
		if errors.Is(err, io.EOF) {
			_, _ = io.Copy(io.Discard, stream.in) // the sender may have padding left
			return u.size, u.finish()
		}
		if err == nil {
			u.pooled, err = stream.pooled(h)
		}
		if err != nil {
			return Size{}, fmt.Errorf("not a valid tar archive: %w", err)
		}
		if err := u.entry(h, archive); err != nil {
			return Size{}, at(h.Name, err)
		}
	}
}

// entryPath returns the absolute path for a name in an archive.
func entryPath(name string) (string, error) {
	if len(name) >= unix.PathMax {
		return "", unix.ENAMETOOLONG
	}
	if strings.Contains(name, "..") && slices.Contains(strings.Split(path.Clean(strings.TrimLeft(name, "/")), "/"), "..") {
		return "", errors.New(`the path contains ".."`)
	}
	name = path.Clean("/" + name)
	if hidden, ok := strings.CutPrefix(path.Base(name), whiteoutPrefix); ok && (hidden == "" || hidden == "." || hidden == "..") {
		return "", errors.New("the whiteout names no file")
	}
	return name, nil
}

func (u *unpacker) count(bytes int64) error {
	if u.size.Inodes++; bytes > u.Limit.Bytes-u.size.Bytes || u.size.Inodes > u.Limit.Inodes || u.deferred > maxDeferred {
		return unix.EFBIG
	}
	u.size.Bytes += max(bytes, 0)
	return nil
}

func (u *unpacker) entry(h *tar.Header, content io.Reader) error {
	name, err := entryPath(h.Name)
	if err != nil {
		return err
	}
	if err := u.count(h.Size); err != nil {
		return err
	}
	if !u.take(name, h) {
		return nil
	}
	switch err = u.create(name, h, content); {
	case errors.Is(err, unix.ENOENT):
		err = u.parents(name)
	case errors.Is(err, unix.EEXIST):
		u.last.close()
		err = os.RemoveAll(name)
	default:
		return err
	}
	if err != nil {
		return err
	}
	return u.create(name, h, content)
}

// parents creates the directories above name that the archive does not list.
func (u *unpacker) parents(name string) error {
	dir := path.Dir(name)
	if unix.Access(dir, unix.F_OK) == nil {
		return nil
	}
	if err := u.count(0); err != nil {
		return err
	}
	if err := u.parents(dir); err != nil {
		return err
	}
	if err := unix.Mkdir(dir, 0o755); errors.Is(err, unix.EEXIST) {
		return u.linkedDir(dir)
	} else if err != nil {
		return err
	}
	u.deferred += u.implied.add(dir)
	return u.Owners.applyDir(dir, attributes{mode: 0o755})
}

// linkedDir creates the target of a link such as lib to usr/lib, which a lower layer may have.
func (u *unpacker) linkedDir(link string) error {
	target, err := os.Readlink(link)
	if err != nil {
		return err
	}
	// The kernel limits the length of a chain of links, and so the recursion.
	if err := unix.Access(link, unix.F_OK); !errors.Is(err, unix.ENOENT) {
		return err
	}
	if path.IsAbs(target) || strings.Contains(target, "..") || strings.Contains(target, whiteoutPrefix) {
		return errors.New("the path leads through a symbolic link to a directory that is not in the layer")
	}
	return u.parents(path.Join(path.Dir(link), target) + "/")
}

func (u *unpacker) create(name string, h *tar.Header, content io.Reader) error {
	a := attributesOf(h)
	switch h.Typeflag {
	case tar.TypeDir:
		if err := unix.Mkdir(name, a.mode&0o777); err != nil && !isDir(name) {
			return err
		}
		u.dirTimes[name], u.deferred = a.mtime, u.deferred+len(name)
		u.implied.remove(name)
		return u.Owners.applyDir(name, a)
	case tar.TypeReg, tar.TypeGNUSparse, tar.TypeCont:
		return u.file(name, a, h.Size, content)
	case tar.TypeSymlink:
		if h.Linkname == "" {
			return errors.New("the symbolic link has no target")
		}
		return u.Owners.special(name, h.Linkname, a)
	case tar.TypeFifo:
		return u.Owners.special(name, "", a)
	case tar.TypeLink:
		target, err := entryPath(h.Linkname)
		if err == nil {
			err = unix.Link(target, name)
		}
		if err != nil {
			return fmt.Errorf("hard link to %.200q: %w", h.Linkname, err)
		}
		return nil
	}
	return fmt.Errorf("unknown entry type %q", h.Typeflag)
}

func (u *unpacker) file(name string, a attributes, size int64, content io.Reader) error {
	parent, base := path.Split(name)
	dir, err := u.last.open(parent)
	if err != nil {
		return err
	}
	return u.Owners.file(dir, base, a, func(fd int) error {
		if u.pooled != 0 {
			return u.Root.share(fd, u.pool, u.pooled, size)
		}
		return WriteSparse(fd, content, size, u.buf)
	})
}

func attributesOf(h *tar.Header) attributes {
	a := attributes{uid: h.Uid, gid: h.Gid, mode: uint32(h.Mode & 0o7777), xattrs: map[string]string{}}
	a.mtime, _ = unix.TimeToTimespec(h.ModTime)
	for key, value := range h.PAXRecords {
		if name, ok := strings.CutPrefix(key, paxAttrPrefix); ok {
			a.xattrs[name] = value
		}
	}
	return a
}

func isDir(name string) bool {
	var st unix.Stat_t
	return unix.Lstat(name, &st) == nil && st.Mode&unix.S_IFMT == unix.S_IFDIR
}

// WriteSparse copies size bytes to a new file, and leaves a hole for each buffer of zeros.
func WriteSparse(fd int, content io.Reader, size int64, buf []byte) error {
	for offset := int64(0); offset < size; {
		part := buf[:min(int64(len(buf)), size-offset)]
		if _, err := io.ReadFull(content, part); err != nil {
			return err
		}
		if end := offset + int64(len(part)); end < size && part[0] == 0 && bytes.Equal(part[1:], part[:len(part)-1]) {
			offset = end
			continue
		}
		for len(part) > 0 {
			n, err := unix.Pwrite(fd, part, offset)
			if err != nil {
				return err
			}
			part, offset = part[n:], offset+int64(n)
		}
	}
	return nil
}

// finish writes the whiteouts last, because they hide only the files of lower layers.
func (u *unpacker) finish() error {
	for _, name := range u.whiteouts {
		if err := u.parents(name); err != nil {
			return at(name, err)
		}
		if err := u.Root.whiteout(name); err != nil {
			return at(name, err)
		}
	}
	for name, mtime := range u.dirTimes {
		if isDir(name) {
			if err := setTime(name, mtime); err != nil {
				return at(name, err)
			}
		}
	}
	if err := u.implied.write(os.Stdout); err != nil {
		return err
	}
	return os.RemoveAll(reserved)
}

// whiteout stores an OCI whiteout in the form that the method reads. Like the kernel, it
// ignores an opaque root directory.
func (h Host) whiteout(name string) error {
	dir, base := path.Split(name)
	if base == opaqueMarker {
		switch {
		case dir == "/":
			return nil
		case h.Method == Overlay:
			return unix.Setxattr(dir, h.overlayAttr("opaque"), []byte("y"), 0)
		}
		return marker(name, unix.S_IFREG|0o600)
	}
	hidden := dir + strings.TrimPrefix(base, whiteoutPrefix)
	var st unix.Stat_t
	switch {
	case isDir(hidden):
		return h.whiteout(hidden + "/" + opaqueMarker)
	case unix.Lstat(hidden, &st) == nil, strings.HasPrefix(base, whiteoutPrefix+whiteoutPrefix):
		return nil
	case h.Method == Overlay:
		return marker(hidden, unix.S_IFCHR)
	}
	return marker(name, unix.S_IFREG|0o600)
}

func marker(name string, mode uint32) error {
	if err := unix.Mknod(name, mode, 0); !errors.Is(err, unix.EEXIST) {
		return err
	}
	return nil
}

// overlayAttr is the name of one of the kernel overlay's extended attributes.
func (h Host) overlayAttr(name string) string {
	if h.Privileged {
		return "trusted.overlay." + name
	}
	return "user.overlay." + name
}

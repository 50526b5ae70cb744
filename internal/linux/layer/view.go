package layer

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

const (
	dirFlags  = unix.O_RDONLY | unix.O_DIRECTORY | unix.O_NOFOLLOW | unix.O_CLOEXEC
	fileFlags = unix.O_RDONLY | unix.O_NOFOLLOW | unix.O_NONBLOCK | unix.O_CLOEXEC
)

// source is one layer of a stack, and how it marks deletions.
type source struct {
	fd int
	// markers: files named ".wh.*" are whiteouts.
	markers bool
	// opaque has the attributes that hide lower directories.
	opaque []string
	// redirect is the attribute with the former path of a renamed directory, or "".
	redirect string
	// pool has the content of the layer's stubs. It is nil if there are none.
	pool *os.File
}

// directory is an open directory of a source. It may be outside the helper's root
// directory, so it is read one name at a time, never through a symbolic link or "..".
type directory struct {
	*source
	file *os.File
	path string
}

func (d directory) handle() int { return int(d.file.Fd()) }

// view is a directory as an overlay shows it: the directories that it merges, the top one first.
type view []directory

// entry is a name in a view, and the directory that provides it.
type entry struct {
	in   directory
	name string
	kind fs.FileMode
}

// openLower opens unpacked layers. They have no attribute or marker but those that Unpack made.
func openLower(dirs []string) (v view, err error) {
	for _, dir := range dirs {
		s := &source{markers: true, opaque: []string{"trusted.overlay.opaque", "user.overlay.opaque"}}
		if s.pool, err = poolOf(dir).open(); err != nil {
			return nil, err
		}
		if v, err = v.add(s, dir); err != nil {
			return nil, err
		}
	}
	return v, nil
}

// openUpper opens the directory with the root's changes.
func (r Root) openUpper() (view, error) {
	s := &source{}
	switch r.Method {
	case Overlay:
		if s.opaque = []string{r.overlayAttr("opaque")}; r.Privileged {
			s.redirect = r.overlayAttr("redirect")
		}
	case FUSE:
		s.markers, s.opaque = true, []string{"trusted.overlay.opaque", "user.overlay.opaque", "user.fuseoverlayfs.opaque"}
	case Copy:
	}
	return view{}.add(s, r.upper())
}

func (v view) add(s *source, dir string) (_ view, err error) {
	if s.fd, err = unix.Open(dir, dirFlags, 0); err != nil {
		return nil, fmt.Errorf("open a layer: %w", err)
	}
	return append(v, directory{source: s, file: os.NewFile(uintptr(s.fd), "/")}), nil
}

func (v view) close() {
	for _, d := range v {
		_ = d.file.Close()
	}
}

// entries returns the visible names.
func (v view) entries() (map[string]entry, error) {
	visible, hidden := map[string]entry{}, map[string]bool{}
	for _, d := range v {
		if _, err := d.file.Seek(0, 0); err != nil {
			return nil, err
		}
		list, err := d.file.ReadDir(-1)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		var marked []string
		for _, e := range list {
			name := e.Name()
			if target, ok := strings.CutPrefix(name, whiteoutPrefix); ok {
				if d.markers {
					marked = append(marked, target)
				}
				continue
			}
			// A whiteout is a device. Other devices and sockets hide lower files too.
			if !hidden[name] && e.Type()&(fs.ModeDevice|fs.ModeSocket) == 0 && d.path+"/"+name != reserved {
				visible[name] = entry{in: d, name: name, kind: e.Type()}
			}
			hidden[name] = true
		}
		for _, name := range marked {
			hidden[name] = true
		}
	}
	return visible, nil
}

// child opens a subdirectory. lower is the root of the layers in which a redirect is resolved.
func (v view) child(name string, lower view) (sub view, _ error) {
	for i, d := range v {
		fd, err := unix.Openat(d.handle(), name, dirFlags, 0)
		switch {
		case errors.Is(err, unix.ENOENT) && !d.has(whiteoutPrefix+name):
			continue
		case errors.Is(err, unix.ENOENT), errors.Is(err, unix.ENOTDIR), errors.Is(err, unix.ELOOP):
			return sub, nil
		case err != nil:
			sub.close()
			return nil, err
		}
		next := directory{source: d.source, file: os.NewFile(uintptr(fd), name), path: d.path + "/" + name}
		if sub = append(sub, next); next.isOpaque() || d.has(whiteoutPrefix+name) {
			break
		}
		if d.redirect == "" {
			continue
		}
		if former := xattr(fd, d.redirect); former != "" {
			if !strings.HasPrefix(former, "/") {
				lower = v[i+1:]
			}
			rest, err := lower.resolve(strings.TrimPrefix(former, "/"))
			return append(sub, rest...), err
		}
	}
	return sub, nil
}

// resolve opens the directory at a relative path.
func (v view) resolve(name string) (view, error) {
	first, rest, more := strings.Cut(name, "/")
	if first == ".." {
		return nil, unix.EINVAL
	}
	sub, err := v.child(first, nil)
	if err != nil || !more {
		return sub, err
	}
	defer sub.close()
	return sub.resolve(rest)
}

// has reports whether the directory contains a marker.
func (d directory) has(marker string) bool {
	var st unix.Stat_t
	return d.markers && unix.Fstatat(d.handle(), marker, &st, unix.AT_SYMLINK_NOFOLLOW) == nil
}

func (d directory) isOpaque() bool {
	for _, name := range d.opaque {
		if xattr(d.handle(), name) == "y" {
			return true
		}
	}
	return d.has(opaqueMarker)
}

func (e entry) stat() (*unix.Stat_t, error) {
	var st unix.Stat_t
	return &st, unix.Fstatat(e.in.handle(), e.name, &st, unix.AT_SYMLINK_NOFOLLOW)
}

// node is an entry that is ready to be copied.
type node struct {
	attributes
	stat unix.Stat_t
	// content is set for a regular file, and target for a symbolic link.
	content *os.File
	target  string
}

// open reads an entry's metadata. The caller closes the node.
func (e entry) open(o owners) (n node, err error) {
	fd := -1
	if e.kind.IsRegular() || e.kind.IsDir() {
		if fd, err = unix.Openat(e.in.handle(), e.name, fileFlags, 0); err != nil {
			return n, err
		}
		n.content, err = os.NewFile(uintptr(fd), e.name), unix.Fstat(fd, &n.stat)
	} else {
		err = unix.Fstatat(e.in.handle(), e.name, &n.stat, unix.AT_SYMLINK_NOFOLLOW)
	}
	if err == nil && e.kind == fs.ModeSymlink {
		buf := make([]byte, unix.PathMax)
		var size int
		size, err = unix.Readlinkat(e.in.handle(), e.name, buf)
		n.target = string(buf[:max(size, 0)])
	}
	if err == nil {
		n.attributes = o.read(fd, &n.stat)
		err = n.followStub(e.in.source)
	}
	if err != nil {
		n.close()
		return node{}, err
	}
	return n, nil
}

func (n node) close() {
	if n.content != nil {
		_ = n.content.Close()
	}
}

// links remembers the first path of each file that has several.
type links map[[2]uint64]string

// first returns an earlier path of the file, or "".
func (l links) first(st *unix.Stat_t, name string) string {
	if st.Nlink < 2 || st.Mode&unix.S_IFMT == unix.S_IFDIR {
		return ""
	}
	key := [2]uint64{st.Dev, st.Ino}
	earlier, ok := l[key]
	if !ok {
		l[key] = name
	}
	return earlier
}

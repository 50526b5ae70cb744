package layer

import (
	"cmp"
	"errors"
	"path"
	"strings"

	"golang.org/x/sys/unix"
)

// followStub gives a file of an unpacked layer its content, if that is in the pool.
func (n *node) followStub(s *source) error {
	if s.pool == nil || n.stat.Mode&unix.S_IFMT != unix.S_IFREG {
		return nil
	}
	fd := int(n.content.Fd())
	redirect := xattr(fd, "trusted.overlay.redirect")
	if redirect == "" {
		return nil
	}
	content, err := openPooled(s.pool, redirect)
	if err != nil {
		return err
	}
	n.close()
	n.content = content
	var st unix.Stat_t
	err = unix.Fstat(int(content.Fd()), &st)
	n.stat.Blocks = st.Blocks
	return err
}

// followMetacopy gives a file of a writable layer its content, if only its name or metadata has
// changed. dir is the view that has e, and lower the root of the image.
func (n *node) followMetacopy(e entry, dir, lower view) error {
	if e.in.redirect == "" {
		return nil
	}
	fd := int(n.content.Fd())
	if _, err := unix.Fgetxattr(fd, "trusted.overlay.metacopy", nil); errors.Is(err, unix.ENODATA) {
		return nil
	} else if err != nil {
		return err
	}
	former := cmp.Or(xattr(fd, e.in.redirect), e.name)
	if !path.IsAbs(former) {
		lower = dir[1:]
	}
	original, err := lower.file(strings.TrimPrefix(former, "/"))
	if err != nil {
		return lostContent(err)
	}
	n.close()
	n.content = original.content
	return nil
}

// file opens the regular file at a relative path.
func (v view) file(name string) (node, error) {
	if dir, base := path.Split(name); dir != "" {
		sub, err := v.resolve(strings.TrimSuffix(dir, "/"))
		if err != nil {
			return node{}, err
		}
		defer sub.close()
		return sub.file(base)
	}
	for _, d := range v {
		if n, err := (entry{in: d, name: name}).open(owners{}); !errors.Is(err, unix.ENOENT) {
			return n, err
		}
	}
	return node{}, unix.ENOENT
}

package instancefs

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// Changes lists directories of a tree by their paths, each with the inode numbers of the
// subdirectories that need no visit, by name. The top directory is "".
type Changes map[string]map[string]uint64

// Everything makes Chown visit a whole tree.
func Everything() Changes { return Changes{"": nil} }

// Chown gives the changed directories of a tree, and their entries, to a user. It follows no
// link, and leaves alone what has that owner, whose status would otherwise change.
func (c Changes) Chown(top string, uid, gid int) error {
	for path, skip := range c {
		if err := (owner{uid, gid}).takePath(top, path, skip); err != nil {
			return err
		}
	}
	return nil
}

// Reader returns the input of Reown. Names are quoted, because JSON allows only UTF-8.
func (c Changes) Reader() io.Reader {
	data, _ := json.Marshal(c.renamed(strconv.Quote)) // it has only strings and numbers
	return bytes.NewReader(data)
}

func (c Changes) renamed(rename func(string) string) Changes {
	out := Changes{}
	for path, skip := range c {
		names := map[string]uint64{}
		for name, inode := range skip {
			names[rename(name)] = inode
		}
		out[rename(path)] = names
	}
	return out
}

func reown(top string, in io.Reader) error {
	var c Changes
	// A daemon of an earlier release sends nothing.
	if err := json.NewDecoder(in).Decode(&c); errors.Is(err, io.EOF) {
		return Everything().Chown(top, 0, 0)
	} else if err != nil {
		return err
	}
	unquote := func(quoted string) string {
		name, _ := strconv.Unquote(quoted) // Reader has quoted it
		return name
	}
	return c.renamed(unquote).Chown(top, 0, 0)
}

const directoryFlags = unix.O_RDONLY | unix.O_DIRECTORY | unix.O_NOFOLLOW | unix.O_CLOEXEC

// gone reports whether an entry was removed or replaced. Its directory has then changed too.
func gone(err error) bool {
	return errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ENOTDIR) || errors.Is(err, unix.ELOOP)
}

// takePath opens a path below top one name at a time.
func (o owner) takePath(top, path string, skip map[string]uint64) error {
	fd, err := unix.Open(top, directoryFlags, 0)
	for name := range strings.FieldsFuncSeq(path, func(r rune) bool { return r == '/' }) {
		if err != nil {
			break
		}
		parent := fd
		fd, err = unix.Openat(parent, name, directoryFlags, 0)
		unix.Close(parent)
	}
	if gone(err) {
		return nil
	} else if err != nil {
		return err
	}
	defer unix.Close(fd)
	return o.take(fd, ".", 0, skip)
}

// take changes an entry. It continues below a directory, unless that has the inode number unchanged.
func (o owner) take(parent int, name string, unchanged uint64, skip map[string]uint64) error {
	var st unix.Stat_t
	fd, err := -1, unix.Fstatat(parent, name, &st, unix.AT_SYMLINK_NOFOLLOW)
	if err == nil && (int(st.Uid) != o.uid || int(st.Gid) != o.gid) {
		err = unix.Fchownat(parent, name, o.uid, o.gid, unix.AT_SYMLINK_NOFOLLOW)
	}
	if err == nil && st.Mode&unix.S_IFMT == unix.S_IFDIR && st.Ino != unchanged {
		fd, err = unix.Openat(parent, name, directoryFlags, 0)
	}
	if gone(err) {
		return nil
	}
	if fd < 0 {
		return err
	}
	dir := os.NewFile(uintptr(fd), name)
	defer dir.Close()
	names, err := dir.Readdirnames(-1)
	for i := 0; err == nil && i < len(names); i++ {
		err = o.take(fd, names[i], skip[names[i]], nil)
	}
	return err
}

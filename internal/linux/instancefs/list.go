package instancefs

import (
	"cmp"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
	"unicode/utf8"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/passwd"
)

// Limits of descriptions.
const (
	// MaxOutput is where a listing or a watch's events end, give or take one line.
	MaxOutput = 4 << 20
	// MaxAttributes limits the names and values of a file's attributes together.
	MaxAttributes = 4 << 10
)

const attributePrefix = "user."

// File describes a file. Mode is that of stat(2).
type File struct {
	Name, Target   string
	Mode, UID, GID uint32
	Owner, Group   string
	Size           int64
	Modified       time.Time
	Attributes     map[string]string `json:",omitempty"`
	// Resolved is what a link leads to.
	Resolved *File `json:",omitempty"`
	// More stands in for the entries that a listing leaves out.
	More bool `json:",omitempty"`
}

// describer knows the names of the instance's users and groups.
type describer struct{ users, groups map[uint32]string }

func newDescriber() describer {
	return describer{passwd.Names(passwd.ReadText("/etc/passwd")), passwd.Names(passwd.ReadText("/etc/group"))}
}

// describe does not follow a link at path.
func (d describer) describe(name, path string) (*File, error) {
	info, err := os.Lstat(path)
	if err != nil {
		return nil, err
	}
	f := d.file(name, path, info)
	if info.Mode().Type() != os.ModeSymlink {
		return f, nil
	}
	f.Target, _ = os.Readlink(path)
	if target, err := filepath.EvalSymlinks(absolute(path)); err == nil {
		if info, err := os.Stat(target); err == nil {
			f.Resolved = d.file(target, target, info)
		}
	}
	return f, nil
}

func (d describer) file(name, path string, info os.FileInfo) *File {
	st := info.Sys().(*syscall.Stat_t)
	f := &File{Name: name, Mode: st.Mode, UID: st.Uid, GID: st.Gid, Size: st.Size, Modified: info.ModTime(),
		Owner: cmp.Or(d.users[st.Uid], strconv.Itoa(int(st.Uid))), Group: cmp.Or(d.groups[st.Gid], strconv.Itoa(int(st.Gid)))}
	if info.IsDir() || info.Mode().IsRegular() {
		f.Attributes = readAttributes(path)
	}
	return f
}

func attributeNames(path string) (names []string) {
	size, err := unix.Listxattr(path, nil)
	if err != nil || size == 0 {
		return nil
	}
	buf := make([]byte, size)
	size, _ = unix.Listxattr(path, buf)
	for name := range strings.SplitSeq(string(buf[:max(size, 0)]), "\x00") {
		if name, ok := strings.CutPrefix(name, attributePrefix); ok {
			names = append(names, name)
		}
	}
	return names
}

// readAttributes leaves out those that are not text or do not fit.
func readAttributes(path string) map[string]string {
	all, left := map[string]string{}, MaxAttributes
	for _, name := range attributeNames(path) {
		value := make([]byte, MaxAttributes)
		if n, err := unix.Getxattr(path, attributePrefix+name, value); err == nil && len(name)+n <= left && utf8.Valid(value[:n]) {
			all[name], left = string(value[:n]), left-len(name)-n
		}
	}
	return all
}

func stat(path string, out io.Writer) error {
	f, err := newDescriber().describe(absolute(path), path)
	if err != nil {
		return err
	}
	return json.NewEncoder(out).Encode(f)
}

type listing struct {
	describer
	out   io.Writer
	top   string
	after string
	// What may still be written.
	entries int64
	bytes   int
}

var errListingFull = errors.New("the listing is full")

func (r Request) list(out io.Writer) error {
	info, err := os.Stat(r.Path)
	if err != nil {
		return err
	}
	l := &listing{newDescriber(), out, r.Path, sortKey(r.After), r.Length + 1, MaxOutput}
	if err = l.add(l.file(absolute(r.Path), r.Path, info)); err == nil && info.IsDir() {
		err = l.walk("", r.Depth)
	}
	if errors.Is(err, errListingFull) {
		return json.NewEncoder(out).Encode(File{More: true})
	}
	return err
}

// sortKey puts a directory's entries directly after it.
func sortKey(name string) string { return strings.ReplaceAll(name, "/", "\x00") }

// walk lists the directory with a prefix such as "a/b/". It follows no link.
func (l *listing) walk(prefix string, depth int) error {
	entries, err := os.ReadDir(l.top + "/" + prefix)
	if prefix != "" && errors.Is(err, os.ErrNotExist) { // removed meanwhile
		return nil
	}
	for i := 0; err == nil && i < len(entries); i++ {
		name := prefix + entries[i].Name()
		key := sortKey(name)
		if key > l.after {
			if f, gone := l.describe(name, l.top+"/"+name); gone == nil {
				err = l.add(f)
			}
		}
		if err == nil && depth > 1 && entries[i].IsDir() && key+"\x01" > l.after {
			err = l.walk(name+"/", depth-1)
		}
	}
	return err
}

func (l *listing) add(f *File) error {
	if l.entries == 0 || l.bytes <= 0 {
		return errListingFull
	}
	line, err := json.Marshal(f)
	if err == nil {
		_, err = l.out.Write(append(line, '\n'))
	}
	l.entries, l.bytes = l.entries-1, l.bytes-len(line)-1
	return err
}

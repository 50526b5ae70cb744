package layer

import (
	"bufio"
	"errors"
	"hash/maphash"
	"io"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

// impliedSuffix follows a layer's name in that of the list of its implied directories, which its
// archive has files in but does not list. Each path ends with a NUL. A layer without any has no list.
const impliedSuffix = ".implied"

// HasImplied reports whether a layer has directories whose owner and mode depend on lower layers.
func HasImplied(layer string) bool {
	info, err := os.Stat(layer + impliedSuffix)
	return err == nil && info.Size() > 0
}

// impliedDirs collects that list while the helper unpacks a layer.
type impliedDirs map[string]bool

// add returns the bytes that it keeps.
func (d impliedDirs) add(dir string) int {
	dir = physicalPath(dir)
	d[dir] = true
	return len(dir)
}

// remove is for a directory that the archive lists, possibly after its files.
func (d impliedDirs) remove(dir string) {
	if len(d) > 0 {
		delete(d, physicalPath(dir))
	}
}

func (d impliedDirs) write(to io.Writer) error {
	out := bufio.NewWriter(to)
	for dir := range d {
		_, _ = out.WriteString(dir + "\x00") // Flush returns the error
	}
	return out.Flush()
}

// appender writes to a file that it creates only when there is something to write.
type appender string

func (a appender) Write(p []byte) (int, error) {
	file, err := os.OpenFile(string(a), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return 0, at(impliedSuffix, err)
	}
	n, err := file.Write(p)
	closeErr := file.Close()
	return n, at(impliedSuffix, errors.Join(err, closeErr))
}

// physicalPath resolves the links in a directory's path, by making it the working directory.
// It returns "" for a path that is too long.
func physicalPath(dir string) string {
	if unix.Chdir(dir) != nil {
		return ""
	}
	dir, _ = unix.Getwd()
	return dir
}

// impliedSet has the hashes of a list's paths, because an image can make those long.
type impliedSet map[uint64]bool

var pathSeed = maphash.MakeSeed()

func (s impliedSet) has(dir string) bool { return s[maphash.String(pathSeed, dir)] }

func readImplied(layer string) (impliedSet, error) {
	set := impliedSet{}
	file, err := os.Open(layer + impliedSuffix)
	if errors.Is(err, fs.ErrNotExist) {
		return set, nil
	} else if err != nil {
		return nil, err
	}
	defer file.Close()
	for in := bufio.NewReader(file); ; {
		dir, err := in.ReadString(0)
		if errors.Is(err, io.EOF) {
			return set, nil
		} else if err != nil {
			return nil, err
		}
		set[maphash.String(pathSeed, dir[:len(dir)-1])] = true
	}
}

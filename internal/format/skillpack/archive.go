// Package skillpack reads, writes and validates skill packages. A package is a tar
// archive of regular files below a directory that has the skill's name.
package skillpack

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"strings"
	"unicode"
)

// Dir is where commands see skills.
const Dir = "/skills"

// DirVariable is the environment variable that names Dir.
const DirVariable = "SCIENCEDISCOVERY_SKILLS_DIR"

// Limits of a package.
const (
	MaxFiles     = 500
	MaxFileBytes = 10 << 20
	MaxBytes     = 50 << 20
	maxPath      = 1024
	maxName      = 255
	// maxEntries counts the files and directories of an archive with many packages.
	maxEntries = 20000
)

// File is a file of an archive. Its path starts with the skill's name.
type File struct {
	Path       string
	Data       []byte
	Executable bool
}

// Mode returns the file's permission bits.
func (f File) Mode() fs.FileMode {
	if f.Executable {
		return 0o755
	}
	return 0o644
}

// CutDir returns p relative to Dir, if it starts with Dir or its variable.
func CutDir(p string) (rest string, found bool) {
	for _, prefix := range []string{Dir, "$" + DirVariable, "${" + DirVariable + "}"} {
		if rest, ok := strings.CutPrefix(p, prefix); ok && (rest == "" || rest[0] == '/') {
			return strings.TrimLeft(rest, "/"), true
		}
	}
	return p, false
}

// layout checks that files can be unpacked together.
type layout struct {
	isDir map[string]bool
	bytes int64
}

func (l *layout) add(name string, size int64) error {
	parts := strings.Split(name, "/")
	_, taken := l.isDir[name]
	switch {
	case !fs.ValidPath(name) || len(parts) < 2 || strings.Contains(name, `\`) || strings.ContainsFunc(name, unicode.IsControl):
		return fmt.Errorf("%.200q is not a plain relative path in a skill's directory", name)
	case len(name) > maxPath || slices.ContainsFunc(parts, func(p string) bool { return len(p) > maxName }):
		return fmt.Errorf("the path %.200q exceeds %d bytes, or %d per component", name, maxPath, maxName)
	case taken:
		return fmt.Errorf("%q occurs twice", name)
	case size > MaxFileBytes:
		return fmt.Errorf("%q exceeds 10 MiB", name)
	case l.bytes+size > MaxBytes:
		return errors.New("the files exceed 50 MiB together")
	case len(l.isDir) >= maxEntries:
		return fmt.Errorf("there are more than %d files and directories", maxEntries)
	}
	for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
		if isDir, known := l.isDir[dir]; known && !isDir {
			return fmt.Errorf("%q is both a file and a directory", dir)
		}
		l.isDir[dir] = true
	}
	l.isDir[name], l.bytes = false, l.bytes+size
	return CheckName(parts[0])
}

// Pack returns an archive. Equal files give equal bytes, in any order.
func Pack(files []File) ([]byte, error) {
	var out bytes.Buffer
	w, l := tar.NewWriter(&out), layout{isDir: map[string]bool{}}
	for _, f := range slices.SortedFunc(slices.Values(files), func(a, b File) int { return strings.Compare(a.Path, b.Path) }) {
		if err := l.add(f.Path, int64(len(f.Data))); err != nil {
			return nil, err
		}
		if err := w.WriteHeader(&tar.Header{Name: f.Path, Size: int64(len(f.Data)), Mode: int64(f.Mode())}); err != nil {
			return nil, err
		}
		if _, err := w.Write(f.Data); err != nil {
			return nil, err
		}
	}
	err := w.Close()
	return out.Bytes(), err
}

// Unpack reads an untrusted archive of one or more packages.
func Unpack(archive io.Reader) (files []File, err error) {
	r, l := tar.NewReader(io.LimitReader(archive, 3*MaxBytes)), layout{isDir: map[string]bool{}}
	for {
		h, err := r.Next()
		switch {
		case errors.Is(err, io.EOF):
			return files, nil
		case err != nil:
			return nil, err
		case h.Typeflag == tar.TypeDir:
			continue
		case h.Typeflag != tar.TypeReg:
			return nil, fmt.Errorf("%.200q is not a regular file", h.Name)
		}
		name := strings.TrimPrefix(h.Name, "./")
		if err := l.add(name, h.Size); err != nil {
			return nil, err
		}
		f := File{Path: name, Data: make([]byte, h.Size), Executable: h.Mode&0o111 != 0}
		if _, err := io.ReadFull(r, f.Data); err != nil {
			return nil, err
		}
		files = append(files, f)
	}
}

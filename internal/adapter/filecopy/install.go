package filecopy

import (
	"crypto/rand"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"sync"
)

const partialPrefix = ".skerry-get-"

// partialFiles collects the temporary files of downloads that were killed, or are still running.
type partialFiles struct {
	mu    sync.Mutex
	paths []string
}

func (f *partialFiles) add(p string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.paths = append(f.paths, p)
}

func (f *partialFiles) warnings() []string {
	if len(f.paths) == 0 {
		return nil
	}
	slices.Sort(f.paths)
	return []string{"skipped the parts of unfinished downloads: " + firstNames(f.paths) + "; delete them unless one is running"}
}

// install gives the name to to the file or symlink that write makes under a temporary name.
// Without replace, it fails with fs.ErrExist if the name is taken.
func install(root *os.Root, to string, replace bool, write func(tmp string) error) error {
	tmp := path.Join(path.Dir(to), partialPrefix+rand.Text())
	defer func() { _ = root.Remove(tmp) }() // also renaming a file to its own hard link keeps both
	if err := write(tmp); err != nil {
		return err
	}
	if replace {
		return root.Rename(tmp, to)
	}
	if root.Link(tmp, to) == nil {
		return nil
	}
	if _, err := root.Lstat(to); err == nil {
		return fs.ErrExist
	}
	return root.Rename(tmp, to) // the file system has no hard links
}

func create(root *os.Root, name string, mode fs.FileMode, fill func(io.Writer) error) error {
	f, err := root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		return err
	}
	return errors.Join(fill(f), f.Close())
}

func copyFrom(r io.Reader) func(io.Writer) error {
	return func(w io.Writer) error {
		_, err := io.Copy(w, r)
		return err
	}
}

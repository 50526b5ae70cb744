// Package skillsets keeps the directories that sandboxes mount at /skills. A set
// is named by its project and archives, and never changes.
package skillsets

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"skerry.internal/internal/base/atomicfile"
	"skerry.internal/internal/base/lazyre"
	"skerry.internal/internal/format/skillpack"
)

const (
	// kept is how many sets a project keeps, besides those in use.
	kept    = 16
	staging = "staging"
)

var namePattern = lazyre.New(`^[0-9a-f]{16}-[0-9a-f]{64}$`)

// Name returns the name of a project's set of archives.
func Name(project string, archives []string) string {
	return fmt.Sprintf("%.8x-%x", sha256.Sum256([]byte(project)), sha256.Sum256([]byte(strings.Join(archives, " "))))
}

// Cache is the directory of all sets.
type Cache string

// In returns the cache of a runner's data directory.
func In(dataDir string) Cache { return Cache(filepath.Join(dataDir, "skills")) }

// Use returns a set's directory, if it exists, and marks it as recently used.
func (c Cache) Use(set string) (dir string, ok bool) {
	dir = filepath.Join(string(c), set)
	return dir, namePattern.MatchString(set) && os.Chtimes(dir, time.Time{}, time.Now()) == nil
}

// Build durably creates a set from the files of n archives. Calls must not overlap.
func (c Cache) Build(set string, n int, archive func(i int) ([]skillpack.File, error)) error {
	dir := filepath.Join(string(c), staging)
	if err := errors.Join(os.RemoveAll(dir), os.MkdirAll(dir, 0o700), os.Chmod(string(c), 0o711)); err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	for i := range n {
		files, err := archive(i)
		if err != nil {
			return err
		}
		for _, f := range files {
			name := filepath.Join(dir, f.Path)
			if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o755), os.WriteFile(name, f.Data, 0o600), os.Chmod(name, f.Mode())); err != nil {
				return err
			}
		}
	}
	if err := seal(dir); err != nil {
		return err
	}
	return os.Rename(dir, filepath.Join(string(c), set))
}

// Read passes the files of each skill in a set to yield. It must not overlap with Trim.
func (c Cache) Read(set string, yield func([]skillpack.File) error) error {
	root := os.DirFS(filepath.Join(string(c), set))
	skills, err := fs.ReadDir(root, ".")
	if err != nil {
		return err
	}
	for _, skill := range skills {
		files, err := readSkill(root, skill.Name())
		if err != nil {
			return err
		}
		if err := yield(files); err != nil {
			return err
		}
	}
	return nil
}

func readSkill(set fs.FS, skill string) (files []skillpack.File, err error) {
	err = fs.WalkDir(set, skill, func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		info, err := d.Info()
		if err != nil {
			return err
		}
		data, err := fs.ReadFile(set, name)
		files = append(files, skillpack.File{Path: name, Data: data, Executable: info.Mode()&0o111 != 0})
		return err
	})
	return files, err
}

// seal opens directories to sandbox users, whatever the umask, and syncs the tree.
func seal(dir string) error {
	root, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	err = filepath.WalkDir(dir, func(name string, d fs.DirEntry, err error) error {
		if err != nil || !d.IsDir() {
			return err
		}
		return os.Chmod(name, 0o755)
	})
	return errors.Join(err, atomicfile.SyncTrees(root))
}

// Trim removes the least recently used sets of set's project. It must not overlap with Build.
func (c Cache) Trim(set string, inUse func(set string) bool) error {
	project, _, _ := strings.Cut(set, "-")
	entries, err := os.ReadDir(string(c))
	var idle []fs.FileInfo
	for _, e := range entries {
		if info, err := e.Info(); err == nil && strings.HasPrefix(e.Name(), project) && !inUse(e.Name()) {
			idle = append(idle, info)
		}
	}
	slices.SortFunc(idle, func(a, b fs.FileInfo) int { return b.ModTime().Compare(a.ModTime()) })
	trash := filepath.Join(string(c), staging) // a crash must not leave half a set
	for _, info := range idle[min(kept, len(idle)):] {
		err = errors.Join(err, os.Rename(filepath.Join(string(c), info.Name()), trash), os.RemoveAll(trash))
	}
	return err
}

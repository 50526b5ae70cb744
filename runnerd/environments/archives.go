package environments

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/envmgr"
)

// maxDownloads limits the archives that one step adds to the cache.
const maxDownloads = 2000

// archives is the directory that steps see as envmgr.ArchivesDir. The daemon copies
// and hashes every file itself, so a package cannot choose what a digest leads to.
type archives struct {
	dir   string
	limit int64 // bytes

	// pending is read-locked for each collect that runs in the background.
	pending sync.RWMutex

	mu sync.Mutex
}

// await returns when the downloads of earlier steps are cached.
func (a *archives) await() {
	a.pending.Lock()
	defer a.pending.Unlock()
}

func (a *archives) open() error {
	if err := os.MkdirAll(a.dir, 0o711); err != nil {
		return err
	}
	return errors.Join(os.Chmod(a.dir, 0o711), a.evict())
}

// collect adds the downloads that a finished step left in a directory.
func (a *archives) collect(parent string) error {
	if info, err := os.Lstat(parent); err != nil || !info.IsDir() {
		return nil //nolint:nilerr // the step left no usable directory
	}
	dir, err := os.OpenFile(filepath.Join(parent, envmgr.DownloadsDir), os.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW, 0)
	if err != nil {
		return nil //nolint:nilerr // the step left no usable directory
	}
	defer dir.Close()
	entries, _ := dir.ReadDir(maxDownloads)
	a.mu.Lock()
	defer a.mu.Unlock()
	free := a.limit
	for _, e := range entries {
		if info, statErr := e.Info(); statErr == nil && info.Mode().IsRegular() && info.Size() < free {
			free -= info.Size()
			err = errors.Join(err, a.add(filepath.Join(dir.Name(), e.Name()), info.Size()))
		}
	}
	if free == a.limit {
		return err
	}
	return errors.Join(err, a.evict())
}

func (a *archives) add(path string, size int64) error {
	from, err := os.OpenFile(path, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	defer from.Close()
	to, err := os.CreateTemp(a.dir, partly)
	if err != nil {
		return err
	}
	sum := sha256.New()
	_, err = io.CopyN(io.MultiWriter(to, sum), from, size)
	if err := errors.Join(err, to.Chmod(0o444), to.Sync(), to.Close()); err != nil {
		return err // evict removes the file
	}
	return os.Rename(to.Name(), filepath.Join(a.dir, hex.EncodeToString(sum.Sum(nil))))
}

// touch marks the archives of packages as recently used.
func (a *archives) touch(packages []envmgr.Package) {
	for _, p := range packages {
		if sum, err := hex.DecodeString(p.SHA256); err == nil && len(sum) == sha256.Size {
			_ = os.Chtimes(filepath.Join(a.dir, p.SHA256), time.Time{}, time.Now())
		}
	}
}

// evict removes partial files, and the least recently used ones above the limit.
func (a *archives) evict() error {
	entries, err := os.ReadDir(a.dir)
	var files []fs.FileInfo
	for _, e := range entries {
		if info, err := e.Info(); err == nil {
			files = append(files, info)
		}
	}
	slices.SortFunc(files, func(x, y fs.FileInfo) int { return y.ModTime().Compare(x.ModTime()) })
	var total int64
	for _, f := range files {
		if total += f.Size(); total > a.limit || strings.HasPrefix(f.Name(), partly) {
			err = errors.Join(err, os.Remove(filepath.Join(a.dir, f.Name())))
		}
	}
	return err
}

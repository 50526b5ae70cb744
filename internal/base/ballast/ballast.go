// Package ballast sets disk space aside in a file, for work that must succeed on a full disk.
package ballast

import (
	"errors"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/base/dirlock"
)

const (
	lowBytes  = 64 << 20
	lowInodes = 16
	// spare is left to others when a ballast is taken back from a full disk.
	spare = 1 << 20
)

// File is a ballast of Size bytes.
type File struct {
	Path string
	Size int64
}

// space reports an unknown amount as sufficient.
func (f File) space() (free int64, low bool) {
	var fs unix.Statfs_t
	if unix.Statfs(filepath.Dir(f.Path), &fs) != nil {
		return f.Size + spare, false
	}
	free = int64(fs.Bavail) * fs.Bsize
	return free, free < lowBytes || fs.Files > 0 && fs.Ffree < lowInodes // some count no inodes
}

// Released is what Keep takes back. The zero value means that no file was removed.
type Released struct{ bytes int64 }

// Release removes the file if the disk is nearly full, or a shared one is at a quota.
func (f File) Release() (low bool, _ Released) {
	dir := filepath.Dir(f.Path)
	if _, low = f.space(); !low && !(dirlock.Shared(dir) && Exhausted(dir)) {
		return false, Released{}
	}
	info, err := os.Stat(f.Path)
	if err != nil || os.Remove(f.Path) != nil {
		return true, Released{}
	}
	return true, Released{max(info.Size(), f.Size/4)}
}

// Keep creates the file unless the disk is nearly full. One that was just released is
// taken back as far as it fits, because it will be needed again.
//
// Another writer can take that space meanwhile. The smaller file then grows past a quarter of
// Size only once the disk is no longer nearly full, or it would take the space that users free.
func (f File) Keep(r Released) {
	free, low := f.space()
	size := min(f.Size, free-spare)
	if r.bytes > 0 {
		size = min(size, max(r.bytes, free-lowBytes))
	} else if low {
		return
	}
	file, err := os.OpenFile(f.Path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil || info.Size() >= size {
		return
	}
	if err = unix.Fallocate(int(file.Fd()), 0, 0, size); errors.Is(err, errors.ErrUnsupported) { // as before NFS 4.2
		err = fill(file, info.Size(), size)
	}
	if err != nil {
		_ = file.Truncate(0) // the empty file is released, and so taken back, next time
	}
}

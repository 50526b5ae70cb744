// Package ballast sets disk space aside in a file, for work that must succeed on a full disk.
package ballast

import (
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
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

// Release removes the file if the disk is nearly full.
func (f File) Release() (low, released bool) {
	_, low = f.space()
	return low, low && os.Remove(f.Path) == nil
}

// Keep creates the file unless the disk is nearly full. One that was just released is
// taken back as far as it fits, because it will be needed again.
func (f File) Keep(released bool) {
	free, low := f.space()
	if low && !released {
		return
	}
	file, err := os.OpenFile(f.Path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return
	}
	defer file.Close()
	size := min(f.Size, free-spare)
	if info, err := file.Stat(); err != nil || info.Size() >= size {
		return
	}
	if unix.Fallocate(int(file.Fd()), 0, 0, size) != nil {
		_ = file.Truncate(0) // the empty file is released, and so taken back, next time
	}
}

//go:build linux || darwin

package bindlinks

import (
	"os"

	"golang.org/x/sys/unix"
)

func newStatus(inode uint64, mode uint32, changed int64) status {
	return status{inode: inode, changed: changed, isLink: mode&unix.S_IFMT == unix.S_IFLNK, isDir: mode&unix.S_IFMT == unix.S_IFDIR}
}

func plainStatusOf(name string) (status, error) {
	var st unix.Stat_t
	if err := unix.Lstat(name, &st); err != nil {
		return status{}, &os.PathError{Op: "lstat", Path: name, Err: err}
	}
	return newStatus(st.Ino, uint32(st.Mode), st.Ctim.Nano()), nil //nolint:unconvert // it has 16 bits on macOS
}

// lock orders the appends of several hosts to a file on NFS, until it is closed. Some file systems have no locks.
func lock(f *os.File) { _ = unix.Flock(int(f.Fd()), unix.LOCK_EX) }

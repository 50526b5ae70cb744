package files

import (
	"errors"
	"io/fs"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

func statusOf(info fs.FileInfo) (inode uint64, changed int64) {
	st := info.Sys().(*syscall.Stat_t)
	return st.Ino, st.Ctim.Nano()
}

func isDeleted(dir *os.File) bool {
	var st unix.Stat_t
	err := unix.Fstat(int(dir.Fd()), &st)
	return err == nil && st.Nlink == 0 || errors.Is(err, unix.ESTALE)
}

func isAnothers(f *os.File) bool {
	var st unix.Stat_t
	return unix.Fstat(int(f.Fd()), &st) != nil || int(st.Uid) != os.Getuid()
}

// isLocked reports whether a process has a record lock, as SQLite does.
func isLocked(f *os.File) bool {
	lock := unix.Flock_t{Type: unix.F_WRLCK}
	return unix.FcntlFlock(f.Fd(), unix.F_GETLK, &lock) == nil && lock.Type != unix.F_UNLCK
}

func hasDefaultACL(dir *os.File) bool {
	size, err := unix.Fgetxattr(int(dir.Fd()), "system.posix_acl_default", nil)
	return err == nil && size > 0
}

// inherit gives a file the owner, group and ACL of the one that it replaces, as far as the user may.
func inherit(f, old *os.File) {
	var st unix.Stat_t
	if unix.Fstat(int(old.Fd()), &st) == nil && f.Chown(int(st.Uid), int(st.Gid)) != nil {
		_ = f.Chown(-1, int(st.Gid))
	}
	value := make([]byte, 64<<10)
	for _, name := range []string{"system.posix_acl_access", "system.nfs4_acl"} {
		if n, err := unix.Fgetxattr(int(old.Fd()), name, value); err == nil {
			_ = unix.Fsetxattr(int(f.Fd()), name, value[:n], 0)
		}
	}
}

// Package openfile detects files that a process has open for writing.
package openfile

import (
	"errors"

	"golang.org/x/sys/unix"
)

// Written reports whether any process has the file open or mapped for writing.
// fd must be read-only. It asks for a read lease, which the kernel refuses in
// that case, and returns false where leases do not tell.
func Written(fd int) bool {
	err := tryLease(fd)
	var fs unix.Statfs_t
	if !errors.Is(err, unix.EAGAIN) || unix.Fstatfs(fd, &fs) != nil {
		return false
	}
	// These also refuse whenever the server has not delegated the file.
	return fs.Type != unix.NFS_SUPER_MAGIC && fs.Type != unix.CIFS_SUPER_MAGIC && fs.Type != unix.SMB2_SUPER_MAGIC
}

// Idle reports whether the kernel confirms that no process has the file open or
// mapped for writing. fd must be read-only.
func Idle(fd int) bool { return tryLease(fd) == nil }

func tryLease(fd int) error {
	_, err := unix.FcntlInt(uintptr(fd), unix.F_SETLEASE, unix.F_RDLCK)
	if err == nil {
		_, _ = unix.FcntlInt(uintptr(fd), unix.F_SETLEASE, unix.F_UNLCK) // closing releases it too
	}
	return err
}

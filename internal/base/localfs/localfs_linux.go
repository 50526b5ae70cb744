// Package localfs recognizes the file systems that only one host can mount.
//
// Sites have vendors' shared file systems that no list could name, so the list is of the local
// types. Any other type may be shared, including every FUSE file system.
package localfs

import "golang.org/x/sys/unix"

// Types of statfs(2) that x/sys lacks.
const zfsMagic, jfsMagic = 0x2fc12fc1, 0x3153464a

// Is reports whether a file system is known to be local.
func Is(fs *unix.Statfs_t) bool {
	switch uint32(fs.Type) { //nolint:gosec // the numbers have 32 bits
	case unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC, unix.F2FS_SUPER_MAGIC, unix.BCACHEFS_SUPER_MAGIC,
		unix.REISERFS_SUPER_MAGIC, zfsMagic, jfsMagic, unix.TMPFS_MAGIC, unix.RAMFS_MAGIC, unix.OVERLAYFS_SUPER_MAGIC:
		return true
	}
	return false
}

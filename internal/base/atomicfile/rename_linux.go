package atomicfile

import (
	"errors"

	"golang.org/x/sys/unix"
)

// RenameNoReplace is renameat, but fails with EEXIST if the new name exists.
// It also works on file systems that reject RENAME_NOREPLACE, such as NFS.
func RenameNoReplace(oldDir int, oldName string, newDir int, newName string) error {
	err := unix.Renameat2(oldDir, oldName, newDir, newName, unix.RENAME_NOREPLACE)
	if errors.Is(err, unix.EINVAL) || errors.Is(err, unix.ENOSYS) {
		return renameWithoutFlags(oldDir, oldName, newDir, newName)
	}
	return err
}

func renameWithoutFlags(oldDir int, oldName string, newDir int, newName string) error {
	if unix.Linkat(oldDir, oldName, newDir, newName, 0) == nil {
		return unix.Unlinkat(oldDir, oldName, 0)
	}
	// A directory cannot be linked. Checking first is not atomic, but renaming a
	// directory can replace only an empty one.
	var st unix.Stat_t
	switch err := unix.Fstatat(newDir, newName, &st, unix.AT_SYMLINK_NOFOLLOW); {
	case err == nil:
		return unix.EEXIST
	case !errors.Is(err, unix.ENOENT):
		return err
	}
	return unix.Renameat(oldDir, oldName, newDir, newName)
}

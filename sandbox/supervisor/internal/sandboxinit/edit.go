package sandboxinit

import (
	"errors"
	"os"
	"path"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/safelink"
)

// inDirOf calls change with a file's directory and last part. mode is as for safelink.OpenDir.
// Init changes a sandbox's files only in this way, and change must not follow a link.
func inDirOf(name string, mode uint32, change func(dir int, base string) error) error {
	dir, err := safelink.OpenDir(path.Dir(name), mode)
	if err != nil {
		return err
	}
	defer unix.Close(dir)
	return change(dir, path.Base(name))
}

// replaceFile replaces a link, and not its target. After a failure, the file is unchanged.
func replaceFile(name, text string) {
	mode := uint32(0o644)
	if path.Dir(name) == "/etc/sudoers.d" { // visudo -c accepts no other
		mode = 0o440
	}
	_ = inDirOf(name, 0o755, func(dir int, base string) error {
		next := base + ".new"
		_ = unix.Unlinkat(dir, next, 0)
		if writeNew(dir, next, []byte(text), mode) != nil || unix.Renameat(dir, next, dir, base) != nil {
			return unix.Unlinkat(dir, next, 0)
		}
		return nil
	})
}

// writeNew fails if the name exists, also as a link.
func writeNew(dir int, name string, data []byte, mode uint32) error {
	fd, err := unix.Openat(dir, name, unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL|unix.O_CLOEXEC, mode)
	if err != nil {
		return err
	}
	f := os.NewFile(uintptr(fd), name)
	_, err = f.Write(data)
	return errors.Join(err, f.Close())
}

package atomicfile

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"sync"

	"golang.org/x/sys/unix"
)

// SyncfsReportsErrors is true from Linux 5.8. No probe can show that, but faccessat2 came with the same release.
var SyncfsReportsErrors = sync.OnceValue(func() bool { return !errors.Is(unix.Faccessat2(-1, "", 0, 0), unix.ENOSYS) })

// SyncTrees makes new directory trees on dir's file system durable. Without entries, that is dir itself.
// An entry is a name in dir, or an absolute path.
func SyncTrees(dir *os.File, entries ...string) error {
	if err := unix.Syncfs(int(dir.Fd())); err != nil || SyncfsReportsErrors() {
		return os.NewSyscallError("syncfs", err)
	}
	if len(entries) == 0 {
		entries = []string{"."}
	}
	return errors.Join(checkWrites(dir, entries), dir.Sync())
}

// checkWrites asks each file below the names for a write error that nobody has seen, without a flush of the disk's
// cache for each. It leaves out what the caller may not read.
func checkWrites(dir *os.File, names []string) (err error) {
	for i := 0; err == nil && i < len(names); i++ {
		err = checkEntry(dir, names[i])
		if errors.Is(err, os.ErrPermission) || errors.Is(err, os.ErrNotExist) {
			err = nil
		}
	}
	return err
}

func checkEntry(dir *os.File, name string) error {
	var stat unix.Stat_t
	err := unix.Fstatat(int(dir.Fd()), name, &stat, unix.AT_SYMLINK_NOFOLLOW)
	kind := stat.Mode & unix.S_IFMT
	if err != nil || kind != unix.S_IFDIR && kind != unix.S_IFREG {
		return err
	}
	fd, err := unix.Openat(int(dir.Fd()), name, unix.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	entry := os.NewFile(uintptr(fd), name)
	defer entry.Close()
	if kind == unix.S_IFDIR {
		names, err := entry.Readdirnames(0)
		return cmp.Or(err, checkWrites(entry, names))
	}
	if err := unix.SyncFileRange(fd, 0, 0, unix.SYNC_FILE_RANGE_WAIT_AFTER); err != nil {
		return fmt.Errorf("write %q: %w", name, err)
	}
	return nil
}

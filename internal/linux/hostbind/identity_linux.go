package hostbind

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

const noFollow = unix.O_NOFOLLOW

func ownerOf(info os.FileInfo) (uid, gid int) {
	st := info.Sys().(*syscall.Stat_t)
	return int(st.Uid), int(st.Gid)
}

// Refresh makes this host notice what others have changed in a path and its parents. NFS would
// use its cached names for up to a minute.
func Refresh(name string) {
	if dir := filepath.Dir(name); dir != name {
		Refresh(dir)
	}
	_ = unix.Statx(unix.AT_FDCWD, name, unix.AT_STATX_FORCE_SYNC, unix.STATX_CTIME, &unix.Statx_t{}) // its next use reports a failure
}

// Open follows links and triggers an automount. It needs no permission on the file itself.
func Open(name string) (*os.File, error) {
	Refresh(name)
	f, err := os.OpenFile(name, unix.O_PATH|unix.O_DIRECTORY, 0)
	if errors.Is(err, unix.ENOTDIR) {
		return os.OpenFile(name, unix.O_PATH, 0)
	}
	return f, err
}

// Identify describes a file from Open, and returns its path without links.
func Identify(f *os.File) (_ Identity, resolved string, err error) {
	var st unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &st); err != nil {
		return Identity{}, "", err
	}
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return Identity{}, "", err
	}
	mounts, err := mountinfo.GetMounts(func(m *mountinfo.Info) (skip, stop bool) {
		found := unix.Mkdev(uint32(m.Major), uint32(m.Minor)) == st.Dev
		return !found, found
	})
	if err != nil {
		return Identity{}, "", err
	}
	id := Identity{FileSystem{Boot: strings.TrimSpace(string(boot)), Device: st.Dev}, st.Ino, st.Ctim.Nano()}
	for _, m := range mounts { // a Btrfs subvolume has none
		id.Type, id.Server = m.FSType, m.Source
	}
	resolved, err = os.Readlink(fmt.Sprint("/proc/self/fd/", f.Fd()))
	return id, resolved, err
}

package extras

import (
	"errors"
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

const (
	permBits  = 0o777
	extraBits = unix.S_ISUID | unix.S_ISGID | unix.S_ISVTX
)

// inode is an open entry of any type. Opening it follows no symlink, and opens no FIFO or device.
type inode struct {
	fd   int
	stat unix.Stat_t
	// unlocked is set while the owner has permissions that the mode in stat lacks.
	unlocked bool
}

func openInode(dir int, name string) (*inode, error) {
	fd, err := unix.Openat(dir, name, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	n := &inode{fd: fd}
	if err := unix.Fstat(fd, &n.stat); err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	return n, nil
}

// path names the inode for the system calls that refuse an O_PATH descriptor.
func (n *inode) path() string { return "/proc/self/fd/" + strconv.Itoa(n.fd) }

func (n *inode) kind() uint32 { return n.stat.Mode & unix.S_IFMT }

// unlock gives a daemon that is not root these permissions of the owner, until close.
func (n *inode) unlock(need uint32) error {
	if n.stat.Mode&need == need || os.Geteuid() == 0 {
		return nil
	}
	n.unlocked = true
	return unix.Chmod(n.path(), n.stat.Mode&^unix.S_IFMT|need)
}

func (n *inode) close() error {
	var err error
	if n.unlocked {
		err = unix.Chmod(n.path(), n.stat.Mode&^unix.S_IFMT)
	}
	return errors.Join(err, unix.Close(n.fd))
}

// setMode replaces the mode, and ends unlock.
func (n *inode) setMode(mode uint32) error {
	n.unlocked = false
	if err := unix.Chmod(n.path(), mode); err != nil {
		return err
	}
	var now unix.Stat_t
	if err := unix.Fstat(n.fd, &now); err != nil {
		return err
	}
	// The kernel silently drops the setgid bit if the user is not in the file's group.
	if now.Mode&^unix.S_IFMT != mode {
		return errors.New("its mode cannot be set")
	}
	return nil
}

func (n *inode) setTime(mtime unix.Timespec) error {
	return unix.UtimesNanoAt(unix.AT_FDCWD, n.path(), []unix.Timespec{{Nsec: unix.UTIME_OMIT}, mtime}, 0)
}

func (n *inode) names() ([]string, error) {
	fd, err := unix.Openat(n.fd, ".", unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	dir := os.NewFile(uintptr(fd), "directory")
	defer dir.Close()
	return dir.Readdirnames(-1)
}

package bindlinks

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// statusOf follows no link at the end of the path.
func statusOf(name string) (status, error) {
	var x unix.Statx_t
	err := unix.Statx(unix.AT_FDCWD, name, unix.AT_SYMLINK_NOFOLLOW|unix.AT_STATX_FORCE_SYNC, unix.STATX_BASIC_STATS|unix.STATX_BTIME, &x)
	if errors.Is(err, unix.ENOSYS) || errors.Is(err, unix.EPERM) { // an old kernel, or a seccomp filter
		return plainStatusOf(name)
	}
	if err != nil {
		return status{}, &os.PathError{Op: "statx", Path: name, Err: err}
	}
	s := newStatus(x.Ino, uint32(x.Mode), x.Ctime.Sec*1e9+int64(x.Ctime.Nsec))
	if x.Mask&unix.STATX_BTIME != 0 {
		s.born = x.Btime.Sec*1e9 + int64(x.Btime.Nsec)
	}
	return s, nil
}

package cas

import (
	"golang.org/x/sys/unix"

	"skerry.internal/cas/internal/object"
	"skerry.internal/internal/base/localfs"
)

// fsClock tells the time as a file system stamps it. It is read at most once
// a snapshot, before anything whose result is going to be cached.
type fsClock struct{ root int }

// now returns a time that no change made later can be stamped before. The
// zero stamp, when nothing better is known, makes every file look fresh.
func (c fsClock) now() object.Stamp {
	if t, ok := c.probe(); ok {
		return t
	}
	if c.remote() {
		return object.Stamp{}
	}
	var ts unix.Timespec
	if unix.ClockGettime(unix.CLOCK_REALTIME_COARSE, &ts) != nil {
		return object.Stamp{}
	}
	return object.Stamp{Sec: ts.Sec, Nsec: int32(ts.Nsec)}
}

// probe makes a nameless file, which changes nothing in the directory, and
// looks at its stamp.
func (c fsClock) probe() (object.Stamp, bool) {
	fd, err := unix.Openat(c.root, ".", unix.O_TMPFILE|unix.O_RDWR|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return object.Stamp{}, false
	}
	defer unix.Close(fd)
	var st unix.Stat_t
	if unix.Fstat(fd, &st) != nil {
		return object.Stamp{}, false
	}
	return object.Stamp{Sec: st.Ctim.Sec, Nsec: int32(st.Ctim.Nsec)}, true
}

// remote reports whether the stamps may come from another host or from a user process.
func (c fsClock) remote() bool {
	var fs unix.Statfs_t
	return unix.Fstatfs(c.root, &fs) != nil || !localfs.Is(&fs)
}

package cas

import (
	"golang.org/x/sys/unix"

	"skerry.internal/cas/internal/object"
)

// fsClock tells the time as a file system stamps it. It is read at most once
// a snapshot, before anything whose result is going to be cached.
type fsClock struct{ root int }

// Magic numbers of statfs(2) for file systems whose stamps come from another
// host or from a user process.
const (
	magicNFS  = 0x6969
	magicCIFS = 0xff534d42
	magicSMB2 = 0xfe534d42
	magicFUSE = 0x65735546
	magic9P   = 0x01021997
	magicCeph = 0x00c36400
	magicAFS  = 0x5346414f
	magicLust = 0x0bd00bd0
	magicGPFS = 0x47504653
)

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

func (c fsClock) remote() bool {
	var fs unix.Statfs_t
	if unix.Fstatfs(c.root, &fs) != nil {
		return true
	}
	switch uint32(fs.Type) {
	case magicNFS, magicCIFS, magicSMB2, magicFUSE, magic9P, magicCeph, magicAFS, magicLust, magicGPFS:
		return true
	}
	return false
}

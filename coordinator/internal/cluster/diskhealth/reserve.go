package diskhealth

import (
	"time"

	"golang.org/x/sys/unix"
)

const (
	// logReserve is the space, in bytes, that the log keeps allocated beyond its end.
	logReserve   = 8 << 20
	reserveEvery = time.Second
)

// Reserve makes the monitor keep space allocated for the log in file. A coordinator
// whose disk an agent has filled can then still lead, and route the calls that free it.
// Call it before the first write.
func (m *Monitor) Reserve(file string) { m.logFile = file }

// reserve does nothing on a nearly full disk or a file system without fallocate.
func (m *Monitor) reserve() {
	now := time.Now()
	if last := m.reserved.Load(); m.logFile == "" || last != nil && now.Sub(*last) < reserveEvery {
		return
	}
	m.reserved.Store(&now)
	fd, err := unix.Open(m.logFile, unix.O_WRONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return
	}
	defer unix.Close(fd)
	var st unix.Stat_t
	var fs unix.Statfs_t
	if unix.Fstat(fd, &st) != nil || unix.Fstatfs(fd, &fs) != nil {
		return
	}
	want := st.Size + logReserve
	if missing := want - st.Blocks*512; missing > 0 && int64(fs.Bavail)*fs.Bsize > missing+8*logReserve {
		_ = unix.Fallocate(fd, unix.FALLOC_FL_KEEP_SIZE, 0, want)
	}
}

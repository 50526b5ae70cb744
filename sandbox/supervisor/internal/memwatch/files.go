package memwatch

import (
	"fmt"
	"strings"

	"golang.org/x/sys/unix"
)

// files is the memory that a sandbox holds as files, whether or not a process maps them.
type files struct {
	// mounts has a descriptor of each of the sandbox's own tmpfs mounts.
	mounts []int
	// memfds has the bytes of those that were open at the last search, by inode.
	memfds map[uint64]int64
	// sharedDevice is that of the kernel's hidden tmpfs, which has memfds, System V segments and shared anonymous mappings.
	sharedDevice string
}

func newFiles(mounts []int) (*files, error) {
	fd, err := unix.MemfdCreate("probe", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("memfd_create: %w", err)
	}
	defer unix.Close(fd)
	var stat unix.Stat_t
	err = unix.Fstat(fd, &stat)
	return &files{mounts: mounts, sharedDevice: deviceOf(&stat)}, err
}

// deviceOf has the form of smaps.
func deviceOf(stat *unix.Stat_t) string {
	return fmt.Sprintf("%02x:%02x", unix.Major(stat.Dev), unix.Minor(stat.Dev))
}

func (f *files) used() (sum int64) {
	for _, fd := range f.mounts {
		var fs unix.Statfs_t
		if unix.Fstatfs(fd, &fs) == nil {
			sum += int64(fs.Blocks-fs.Bfree) * fs.Bsize
		}
	}
	for _, size := range f.memfds {
		sum += size
	}
	return sum
}

// findMemfds returns the number of descriptors that it has looked at. It reads each link first,
// because a stat of another file could wait for a file server.
func (f *files) findMemfds(d *procDir, all map[identity]process) (descriptors int) {
	const prefix, blockSize = "/memfd:", 512
	f.memfds = map[uint64]int64{}
	for _, p := range all {
		for _, fd := range d.list(p.dir + "/fd") {
			descriptors++
			link := p.dir + "/fd/" + fd
			n, _ := unix.Readlinkat(d.fd, link, d.buf)
			var stat unix.Stat_t
			isMemfd := n > 0 && strings.HasPrefix(string(d.buf[:n]), prefix)
			if isMemfd && unix.Fstatat(d.fd, link, &stat, 0) == nil && deviceOf(&stat) == f.sharedDevice {
				f.memfds[stat.Ino] = stat.Blocks * blockSize
			}
		}
	}
	return descriptors
}

// missesMapping reports whether a mapped file is shared memory that used does not count.
func (f *files) missesMapping(device string, inode uint64) bool {
	_, counted := f.memfds[inode]
	return device == f.sharedDevice && !counted
}

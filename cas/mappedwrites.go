package cas

import "golang.org/x/sys/unix"

// stampsMappedWrites reports whether the file system of dir updates a file's
// timestamps when it is written through a shared mapping. Those without writeback
// do not: they map a page writable when it is first read, so the write causes no fault.
func stampsMappedWrites(dir int) bool {
	var fs unix.Statfs_t
	if unix.Fstatfs(dir, &fs) != nil {
		return false
	}
	switch uint32(fs.Type) {
	case unix.TMPFS_MAGIC, unix.RAMFS_MAGIC, unix.HUGETLBFS_MAGIC:
		return false
	case unix.OVERLAYFS_SUPER_MAGIC: // it depends on the upper layer
		return probeMappedWrite(dir)
	}
	return true
}

// probeMappedWrite reads and then writes a mapping of an unnamed file. System calls
// touch the page, because they return an error where a store would raise SIGBUS.
func probeMappedWrite(dir int) bool {
	fd, err := unix.Openat(dir, ".", unix.O_TMPFILE|unix.O_RDWR|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return false
	}
	defer unix.Close(fd)
	if _, err := unix.Write(fd, []byte{0, 0}); err != nil {
		return false
	}
	page, err := unix.Mmap(fd, 0, 1, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return false
	}
	defer func() { _ = unix.Munmap(page) }()
	var st unix.Stat_t
	_, read := unix.Pwrite(fd, page, 1)
	reset := unix.Futimes(fd, []unix.Timeval{{}, {}})
	_, written := unix.Pread(fd, page, 1)
	return firstError(read, reset, written, unix.Fstat(fd, &st)) == nil && st.Mtim.Sec != 0
}

package proc

import (
	"path/filepath"

	"golang.org/x/sys/unix"
)

// keyFile is a cgroup's file of a few keys and numbers. An instance reads such files before and
// after each command, so it stays open from its first read until the process exits.
type keyFile struct {
	path string
	fd   int // or -1
}

func newKeyFile(dir, name string) *keyFile { return &keyFile{filepath.Join(dir, name), -1} }

func (f *keyFile) read(key string) (int64, bool) {
	if f.fd < 0 {
		fd, err := unix.Open(f.path, unix.O_RDONLY|unix.O_CLOEXEC, 0)
		if err != nil {
			return 0, false
		}
		f.fd = fd
	}
	var buf [512]byte
	n, err := unix.Pread(f.fd, buf[:], 0)
	if err != nil {
		return 0, false
	}
	return findKey(buf[:n], key)
}

// watchKills returns a function that counts the processes that the kernel has killed for memory.
// That function is not safe for concurrent use.
func (g Cgroups) watchKills() func() int64 {
	var files []*keyFile
	for _, dir := range g {
		name := "memory.oom_control"
		if dir.V2 {
			name = "memory.events"
		}
		files = append(files, newKeyFile(dir.Path, name))
	}
	return func() int64 {
		for _, file := range files {
			if n, ok := file.read("oom_kill"); ok {
				return n
			}
		}
		return 0
	}
}

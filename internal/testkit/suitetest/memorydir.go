package suitetest

import (
	"os"
	"syscall"
	"testing"
)

// MemoryDir is like t.TempDir, but in memory if there is enough space. Use it for Raft
// logs with short timeouts: on a disk, the writes of other tests stall each fsync.
func MemoryDir(t testing.TB) string {
	t.Helper()
	var fs syscall.Statfs_t
	if syscall.Statfs("/dev/shm", &fs) != nil || fs.Bavail*uint64(fs.Bsize) < 2<<30 {
		return t.TempDir()
	}
	dir, err := os.MkdirTemp("/dev/shm", "skerry-test-")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	return dir
}

package personal

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"os"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/base/ballast"
)

// trialBytes is the size of the write that looks for a quota.
const trialBytes = 256 << 10

func measure(dir string) (disk, error) {
	var fs unix.Statfs_t
	if err := unix.Statfs(dir, &fs); err != nil {
		return disk{}, err
	}
	d := disk{bytes: fs.Bavail * uint64(fs.Bsize), inodes: fs.Ffree, noexec: fs.Flags&unix.ST_NOEXEC != 0}
	if fs.Files == 0 {
		d.inodes = math.MaxUint64
	}
	if errno, _ := errors.AsType[unix.Errno](ballast.Probe(dir, trialBytes)); errno == unix.EDQUOT || errno == unix.ENOSPC {
		d.refusal = errno
	}
	return d, nil
}

// suspended reports whether a signal such as SIGSTOP has stopped a process on this host.
func suspended(pid int) bool {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid)) // it may have ended
	return bytes.Contains(status, []byte("\nState:\tT"))
}

func resume(pid int) { _ = unix.Kill(pid, unix.SIGCONT) } // it may have ended

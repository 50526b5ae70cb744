package supervisor

import (
	"fmt"
	"time"

	"golang.org/x/sys/unix"
)

// Tmpfs is a tmpfs that the sandbox's runtime mounted without a size or mode.
type Tmpfs struct {
	Path  string `json:"path"`
	Bytes uint64 `json:"bytes"`
	// Mode is the permission bits of its root; zero leaves them.
	Mode uint32 `json:"mode,omitempty"`
}

// limitTmpfs remounts from inside the sandbox's user namespace even as root, so
// the kernel refuses if a path leads to one of the host's file systems.
func limitTmpfs(pid int, mounts []Tmpfs, deadline time.Time) error {
	if len(mounts) == 0 {
		return nil
	}
	var calls []mountCall
	for _, m := range mounts {
		point, err := unix.BytePtrFromString(m.Path)
		if err != nil {
			return err
		}
		size := fmt.Appendf(nil, "size=%d\x00", m.Bytes)
		calls = append(calls, mountCall{point: point, flags: unix.MS_REMOUNT | unix.MS_NOSUID | unix.MS_NODEV, data: &size[0], mode: uintptr(m.Mode)})
	}
	if err := changeMounts(pid, calls, true, deadline); err != nil {
		return fmt.Errorf("limit the size of the sandbox's tmpfs mounts (bubblewrap 0.7 or newer does not need this step): %w", err)
	}
	return nil
}

package shim

import (
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/wire"
)

// sealMounts makes the read-only binds of pid's sandbox read-only at every depth
// and for its whole life. Both runtimes let later host mounts propagate in with
// their own flags, and runc also leaves existing submounts writable. Propagation
// is stopped first, so the table that is then checked cannot grow.
func sealMounts(pid int, deadline time.Time) error {
	table, err := readMountTable(pid)
	if err != nil {
		return err
	}
	if table.propagated() {
		if err := changeMount(pid, "/", unix.MS_REC|unix.MS_PRIVATE, deadline); err != nil {
			return fmt.Errorf("stop mount propagation into the sandbox: %w", err)
		}
		if table, err = readMountTable(pid); err != nil {
			return err
		}
	}
	for _, m := range table.leaks() {
		if err := changeMount(pid, m.point, readOnlyFlags(m), deadline); err != nil && !errors.Is(err, errMountClosed) {
			return fmt.Errorf("make %s read-only in the sandbox: %w", m.point, err)
		}
	}
	return nil
}

func readMountTable(pid int) (mountTable, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/mountinfo", pid))
	if err != nil {
		return nil, fmt.Errorf("read the sandbox's mounts: %w", err)
	}
	return parseMountTable(string(text))
}

// readOnlyFlags repeats the restrictions of m, which a remount would drop.
func readOnlyFlags(m mountEntry) uintptr {
	return unix.MS_REMOUNT | unix.MS_BIND | unix.MS_RDONLY | unix.MS_NOSUID | unix.MS_NODEV | m.restrictions()
}

// limitTmpfs remounts from inside the sandbox's user namespace even as root, so
// the kernel refuses if a path leads to one of the host's file systems.
func limitTmpfs(pid int, mounts []wire.Tmpfs, deadline time.Time) error {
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

package layer

import (
	"fmt"
	"os"
	"runtime"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/ondemand"
)

// serveImage mounts a root's incomplete image in the helper's own mount namespace. The helper reads
// only names there, and the content of files that the root has renamed or changed without a copy.
func (r Root) serveImage() (stop func(), _ error) {
	runtime.LockOSThread()
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return nil, fmt.Errorf("make a mount namespace: %w", err)
	}
	// Only this thread reads the root's files, and is then confined. The others must still reach the daemon.
	if err := unix.Unshare(unix.CLONE_FS); err != nil {
		return nil, err
	}
	logDir, err := os.MkdirTemp(r.Dir, "served-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(logDir) // a read that fails also fails the helper
	server, err := ondemand.Start(r.OnDemand, logDir, &Files{})
	if err != nil {
		return nil, err
	}
	if err := ondemand.Mount(server.Socket, ondemand.Device, r.OnDemand.Dir); err != nil {
		server.Kill()
		return nil, err
	}
	stop = func() { // server.Kill would read /proc, which the confined thread must not trust
		_ = unix.Kill(server.PID, unix.SIGKILL)
		_, _ = unix.Wait4(server.PID, nil, 0, nil)
	}
	return stop, nil
}

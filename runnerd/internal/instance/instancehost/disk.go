package instancehost

import (
	"context"
	"fmt"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/layer"
	"skerry.internal/runnerd/internal/exec/meter"
	"skerry.internal/runnerd/internal/instance/instancestate"
	"skerry.internal/sandbox/diskquota"
)

// Disk implements layeruse.Disk for the file system that has Dir.
type Disk struct{ Dir string }

// Free implements layeruse.Disk.
func (d Disk) Free() instancestate.Size {
	var fs unix.Statfs_t
	_ = unix.Statfs(d.Dir, &fs) // zero makes the watcher measure
	return instancestate.Size{Bytes: int64(fs.Bavail) * fs.Bsize, Entries: int64(fs.Ffree)}
}

// Activity implements layeruse.Disk.
func (Disk) Activity() func(init int) time.Duration { return meter.ScanProcesses().Activity }

// Walk implements layeruse.Disk.
func (Disk) Walk(ctx context.Context, r *instancestate.Record, init int) (size instancestate.Size, err error) {
	root := r.Root()
	size.Bytes, size.Entries, err = root.Usage(ctx)
	if init == 0 || root.Method == layer.FUSE { // fuse-overlayfs can block
		return size, err
	}
	fileSystems := []string{root.Dir}
	if root.Method == layer.Overlay {
		fileSystems[0] = fmt.Sprintf("/proc/%d/root", init)
		if mounts := r.Launch.Instance.Sandbox.Scratch; len(mounts) > 0 {
			fileSystems = append(fileSystems, filepath.Dir(mounts[0].Dir))
		}
	}
	for _, dir := range fileSystems {
		size.Bytes += diskquota.Unlinked(dir, init, time.Now().Add(time.Second))
	}
	return size, err
}

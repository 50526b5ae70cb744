package health

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"skerry.internal/internal/base/ballast"
)

const (
	probeFile = "disk-probe"
	// minFree is the free space below which a disk is full. File systems refuse writes before they report zero.
	minFree = 512 << 10
)

// directory implements Device.
type directory struct {
	path string
	// stat is the file with the block device's counters. It need not exist.
	stat string
}

// DeviceOf returns the device of a directory that exists.
func DeviceOf(dir string) Device {
	var st unix.Stat_t
	_ = unix.Stat(dir, &st) // the probe reports it
	device := st.Dev
	if unix.Major(device) == 0 && unix.Stat(mountSource(dir), &st) == nil { // Btrfs
		device = st.Rdev
	}
	return directory{dir, fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(device), unix.Minor(device))}
}

// mountSource returns "" if it is unknown.
func mountSource(dir string) (source string) {
	dir, _ = filepath.EvalSymlinks(dir)
	mounts, _ := procfs.GetMounts()
	longest := 0
	for _, m := range mounts {
		if len(m.MountPoint) >= longest && strings.HasPrefix(dir+"/", strings.TrimSuffix(m.MountPoint, "/")+"/") {
			source, longest = m.Source, len(m.MountPoint)
		}
	}
	return source
}

// Probe overwrites a block, which needs no commit of the file system's journal. It then allocates one, to meet a user's quota.
func (d directory) Probe() error {
	block := make([]byte, 4096)
	_, _ = rand.Read(block) // never fails
	file, err := os.OpenFile(filepath.Join(d.path, probeFile), os.O_WRONLY|os.O_CREATE|unix.O_DSYNC, 0o600)
	if err != nil {
		return err
	}
	_, err = file.Write(block)
	if err = errors.Join(err, file.Close()); err != nil {
		return err
	}
	unnamed, err := os.OpenFile(d.path, os.O_WRONLY|unix.O_TMPFILE, 0o600)
	if errors.Is(err, unix.EOPNOTSUPP) {
		return ballast.Probe(d.path, int64(len(block)))
	} else if err != nil {
		return err
	}
	_, err = unnamed.Write(block)
	return errors.Join(err, unnamed.Close())
}

// Full ignores totals of zero, which mean that there is no fixed limit.
func (d directory) Full() bool {
	var st unix.Statfs_t
	if unix.Statfs(d.path, &st) != nil {
		return false
	}
	return st.Blocks > 0 && st.Bavail*uint64(st.Bsize) < minFree || st.Files > 0 && st.Ffree == 0
}

func (d directory) Writes() (writes uint64) {
	text, _ := os.ReadFile(d.stat)
	var reads uint64
	_, _ = fmt.Sscan(string(text), &reads, &reads, &reads, &reads, &writes)
	return writes
}

package pilot

import (
	"cmp"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/base/localfs"
)

// sharedFileSystems are by their statfs magic numbers.
var sharedFileSystems = map[uint32]string{unix.NFS_SUPER_MAGIC: "NFS", unix.CEPH_SUPER_MAGIC: "CephFS", unix.SMB2_SUPER_MAGIC: "SMB",
	0x0bd00bd0: "Lustre", 0x47504653: "GPFS", 0x19830326: "BeeGFS"}

// scratchParent returns the directory that the pool's scratch names, or else the best of the usual ones.
func (j Job) scratchParent(setting string) (_ string, err error) {
	if setting == "" {
		usual := []string{cmp.Or(j.Scratch, os.TempDir()), os.TempDir(), "/tmp", "/var/tmp"}
		return chooseParent(localFirst(slices.Compact(usual)), inspectParent, slog.Default())
	}
	parent := os.Expand(setting, func(name string) string {
		if os.Getenv(name) == "" {
			err = fmt.Errorf("$%s is not set in the job", name)
		}
		return os.Getenv(name)
	})
	if err != nil {
		return "", err
	}
	return chooseParent([]string{parent}, inspectParent, slog.Default())
}

// localFirst moves the directories whose file system may be shared to the end.
func localFirst(dirs []string) []string {
	var local, other []string
	for _, dir := range dirs {
		var stat unix.Statfs_t
		if unix.Statfs(dir, &stat) == nil && !localfs.Is(&stat) {
			other = append(other, dir)
		} else {
			local = append(local, dir)
		}
	}
	return append(local, other...)
}

// chooseParent returns the first directory that works. One that is mounted noexec
// is the last resort, because commands that use only the host's programs run there.
func chooseParent(dirs []string, inspect func(string) (noexec bool, _ error), log *slog.Logger) (string, error) {
	var lastResort string
	var first error
	for _, dir := range dirs {
		noexec, err := inspect(dir)
		if noexec {
			lastResort = cmp.Or(lastResort, dir)
			err = fmt.Errorf("%s is mounted noexec", dir)
		}
		if err != nil {
			first = cmp.Or(first, err)
			continue
		}
		if first != nil {
			log.Info("using another scratch directory", "scratch", dir, "reason", first)
		}
		return dir, nil
	}
	if lastResort == "" {
		return "", fmt.Errorf("%w; set the pool's scratch to a node-local directory that you can write to", first)
	}
	log.Warn("scratch is mounted noexec, so programs in workspaces cannot run; set the pool's scratch to a directory without that option", "scratch", lastResort)
	return lastResort, nil
}

// inspectParent creates a directory if necessary, and fails if it cannot hold a pilot's data.
func inspectParent(dir string) (noexec bool, _ error) {
	if !filepath.IsAbs(dir) {
		return false, fmt.Errorf("%s is not an absolute path", dir)
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return false, err
	}
	var stat unix.Statfs_t
	if err := unix.Statfs(dir, &stat); err != nil {
		return false, fmt.Errorf("%s: %w", dir, err)
	}
	if name := sharedFileSystems[uint32(stat.Type)]; name != "" {
		return false, fmt.Errorf("%s is on %s", dir, name)
	}
	if err := unix.Access(dir, unix.W_OK|unix.X_OK); err != nil {
		return false, fmt.Errorf("%s: %w", dir, err)
	}
	return stat.Flags&unix.ST_NOEXEC != 0, nil
}

package mountns

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"
)

// The kernel's first namespaces have fixed inode numbers, which any user can read.
// That of the mount namespace depends on the kernel's version.
var (
	hostMounts = []uint64{0xEFFFFFF8, 0xF0000000, 0xF0000001}
	hostUsers  = []uint64{0xEFFFFFFD}
)

func isIn(namespace string, inodes []uint64) bool {
	var st unix.Stat_t
	return unix.Stat("/proc/self/ns/"+namespace, &st) == nil && slices.Contains(inodes, st.Ino)
}

// IsHost reports whether this process is in the host's mount namespace.
func IsHost() bool { return isIn("mnt", hostMounts) }

// Exempt reports whether the driver lets this process open chips without assigning
// them. It follows uda_cur_is_admin in the driver's uda_access.c.
func Exempt() bool {
	if IsHost() {
		return true
	}
	var caps [2]unix.CapUserData
	if unix.Capget(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &caps[0]) != nil {
		return false
	}
	const all = 1<<(unix.CAP_AUDIT_READ+1) - 1
	var fs unix.Statfs_t
	readOnly := unix.Statfs("/sys/fs/cgroup/memory", &fs) == nil && fs.Flags&unix.ST_RDONLY != 0
	return (uint64(caps[1].Effective)<<32|uint64(caps[0].Effective))&all == all && isIn("user", hostUsers) && !readOnly
}

// Unprivileged returns the user that root runs a site's programs as: nobody, with the
// groups of the device nodes. It returns nil for other callers. Only the host's mount
// namespace exempts that user.
func Unprivileged(groups []int) *syscall.Credential {
	if os.Geteuid() != 0 {
		return nil
	}
	const nobody = 65534
	user := &syscall.Credential{Uid: nobody, Gid: nobody}
	for _, gid := range groups {
		if gid != 0 {
			user.Groups = append(user.Groups, uint32(gid))
		}
	}
	return user
}

// omitted are chips, and consoles, which are many and slow to mount.
var omitted = regexp.MustCompile(`^(v?davinci|tty|vcs[au]?)[0-9]+$`)

// Command returns the bubblewrap arguments that run a program with the host's files,
// in a mount namespace that ends with it. Of the chips in the directory dev, it has
// only those in keep.
func Command(bwrap, dev string, keep ...string) ([]string, error) {
	entries, err := os.ReadDir(dev)
	if err != nil {
		return nil, fmt.Errorf("list device nodes: %w", err)
	}
	argv := []string{bwrap, "--die-with-parent", "--dev-bind", "/", "/", "--tmpfs", dev}
	for _, e := range entries {
		path := filepath.Join(dev, e.Name())
		isDisk := e.Type()&(os.ModeDevice|os.ModeCharDevice) == os.ModeDevice
		if target, err := os.Readlink(path); err == nil {
			argv = append(argv, "--symlink", target, path)
		} else if slices.Contains(keep, path) || !isDisk && !omitted.MatchString(e.Name()) {
			argv = append(argv, "--dev-bind-try", path, path)
		}
	}
	return append(argv, "--"), nil
}

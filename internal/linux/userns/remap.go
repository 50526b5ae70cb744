package userns

import (
	"math"
	"os"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"
)

// Everything maps each id to itself.
func Everything() []Range { return []Range{{0, 0, math.MaxUint32}} }

// Without returns ranges less count of the host's ids, from first on.
func Without(ranges []Range, first, count int) (rest []Range) {
	for _, r := range ranges {
		if before := min(first-r.Host, r.Count); before > 0 {
			rest = append(rest, Range{r.Inside, r.Host, before})
		}
		if skip := max(first+count-r.Host, 0); skip < r.Count {
			rest = append(rest, Range{r.Inside + skip, r.Host + skip, r.Count - skip})
		}
	}
	return rest
}

// Exchange is Alias for a namespace with a range, whose other ids stay. The caller needs
// CAP_SETUID, CAP_SETGID and CAP_SETFCAP.
func Exchange(attr *syscall.SysProcAttr, uid, gid int) {
	uids, _ := os.ReadFile("/proc/self/uid_map") // without them, the start fails
	gids, _ := os.ReadFile("/proc/self/gid_map")
	attr.Cloneflags |= syscall.CLONE_NEWUSER
	attr.UidMappings = sysMaps(Exchanged(ParseMap(string(uids)), os.Getuid(), uid))
	attr.GidMappings = sysMaps(Exchanged(ParseMap(string(gids)), os.Getgid(), gid))
	attr.GidMappingsEnableSetgroups = true
}

// Exchanged returns the map of a child namespace in which a and b have each other's numbers.
func Exchanged(parent []Range, a, b int) (child []Range) {
	for _, r := range parent {
		child = append(child, Range{r.Inside, r.Inside, r.Count})
	}
	child = Without(Without(child, a, 1), b, 1)
	for _, moved := range slices.Compact([]Range{{a, b, 1}, {b, a, 1}}) {
		if slices.ContainsFunc(parent, func(r Range) bool { return r.Inside <= moved.Host && moved.Host < r.Inside+r.Count }) {
			child = append(child, moved)
		}
	}
	return child
}

// MappedMount returns a detached, ID-mapped mount of source and the mounts below it. An owner on the disk
// is an id inside namespace, and appears as the host's id for that. It needs root and Linux 5.12.
func MappedMount(source, namespace *os.File) (*os.File, error) {
	const all = unix.AT_EMPTY_PATH | unix.AT_RECURSIVE
	fd, err := unix.OpenTree(int(source.Fd()), "", all|unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("open_tree", err)
	}
	attr := unix.MountAttr{Attr_set: unix.MOUNT_ATTR_IDMAP, Userns_fd: uint64(namespace.Fd()), Propagation: unix.MS_PRIVATE}
	if err := unix.MountSetattr(fd, "", all, &attr); err != nil {
		unix.Close(fd)
		return nil, os.NewSyscallError("mount_setattr", err)
	}
	return os.NewFile(uintptr(fd), source.Name()), nil
}

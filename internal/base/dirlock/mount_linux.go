package dirlock

import (
	"os"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/base/localfs"
)

// mount is what a file system does for several hosts.
type mount struct {
	shared bool
	leased bool // other hosts may not see its locks
}

// classify is for a file system that is not known to be local. It gets a lease unless all hosts are known to see its locks.
func classify(kind, options string) mount {
	has := func(option string) bool { return slices.Contains(strings.Split(options, ","), option) }
	switch kind {
	case "nfs", "nfs4":
		return mount{true, has("nolock") || has("local_lock=all") || has("local_lock=posix")}
	case "lustre":
		return mount{true, !has("flock")}
	case "ceph":
		return mount{shared: true}
	}
	return mount{shared: true, leased: true}
}

func mountOf(dir string) (mount, error) {
	f, err := os.Open(dir)
	if err != nil {
		return mount{}, err
	}
	defer f.Close()
	var fs unix.Statfs_t
	if err := unix.Fstatfs(int(f.Fd()), &fs); err != nil || localfs.Is(&fs) {
		return mount{}, os.NewSyscallError("statfs", err)
	}
	info, err := os.ReadFile("/proc/self/fdinfo/" + strconv.Itoa(int(f.Fd())))
	if err != nil {
		return mount{}, err
	}
	_, id, _ := strings.Cut(string(info), "mnt_id:\t")
	id, _, _ = strings.Cut(id, "\n")
	table, err := os.ReadFile("/proc/self/mountinfo")
	return findMount(string(table), id), err
}

func findMount(table, id string) mount {
	for line := range strings.Lines(table) {
		_, tail, _ := strings.Cut(line, " - ")
		if fields := strings.Fields(tail); strings.HasPrefix(line, id+" ") && len(fields) > 1 {
			return classify(fields[0], fields[len(fields)-1])
		}
	}
	return classify("", "") // a chroot does not list the mount of its root
}

// Shared reports whether dir is on a file system that several hosts may be able to mount.
func Shared(dir string) bool {
	m, _ := mountOf(dir)
	return m.shared
}

package dirlock

import (
	"os"
	"slices"
	"strconv"
	"strings"
)

// mount is what a file system does for several hosts.
type mount struct {
	shared bool
	leased bool // other hosts may not see its locks
}

// leasedTypes have locks that depend on settings which a client cannot read.
var leasedTypes = strings.Fields(`gpfs beegfs panfs wekafs dpc cifs smb3 afs pvfs2 dvs gfs2 ocfs2
	fuse.glusterfs fuse.ceph-fuse fuse.juicefs fuse.sshfs fuse.daos`)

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
	leased := slices.Contains(leasedTypes, kind)
	return mount{leased, leased}
}

func mountOf(dir string) (mount, error) {
	f, err := os.Open(dir)
	if err != nil {
		return mount{}, err
	}
	defer f.Close()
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
	return mount{}
}

// Shared reports whether dir is on a file system that several hosts can mount.
func Shared(dir string) bool {
	m, _ := mountOf(dir)
	return m.shared
}

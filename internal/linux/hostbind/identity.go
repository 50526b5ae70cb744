package hostbind

import (
	"slices"
	"strings"
)

// Identity distinguishes a file from those that other hosts or mount namespaces have at its path.
type Identity struct {
	FileSystem
	Inode uint64
	// Changed is its ctime in nanoseconds, which no user can set.
	Changed int64
}

// FileSystem is one that a kernel has mounted.
type FileSystem struct {
	// Boot is the kernel's boot_id.
	Boot   string
	Device uint64
	// Type and Server are those of the mount table.
	Type, Server string
}

// sharedTypes are the file systems whose inode numbers are the same on each host.
var sharedTypes = strings.Fields(`nfs nfs4 lustre gpfs beegfs ceph panfs wekafs dpc cifs smb3 afs pvfs2 gfs2 ocfs2 dvs virtiofs 9p
	fuse.ceph-fuse fuse.glusterfs fuse.juicefs fuse.daos fuse.quobyte`)

// Shared reports whether it is a network file system.
func (f FileSystem) Shared() bool { return slices.Contains(sharedTypes, f.Type) }

// Same reports whether two hosts describe one file. Local disks never match, because nodes
// that were installed from one image have equal inodes and times. One side may be the file server.
func (i Identity) Same(other Identity) bool {
	switch {
	case i.Inode != other.Inode:
		return false
	case i.Boot == other.Boot && i.Device == other.Device:
		return true
	case i.Shared() && other.Shared() && i.Server == other.Server && strings.Contains(i.Server, ":/"):
		return true
	}
	return (i.Shared() || other.Shared()) && i.Changed == other.Changed
}

package wire

import "skerry.internal/internal/linux/tmpfs"

// Scratch is a mount in a writable root. By default, it is a volume that several sandboxes share.
type Scratch struct {
	// Dir belongs to the sandboxes' root user, and is empty at first. The volume's files are in a
	// subdirectory. In an Entry, Dir is where the host command has mounted it.
	Dir string `json:"dir"`
	// Path is in the image, whose links are followed.
	Path     string `json:"path"`
	ReadOnly bool   `json:"readOnly,omitempty"`
	// Subpath, if set, makes Dir an ordinary directory, of which this file or directory is mounted.
	// It is untrusted, and "." for all of Dir. Nothing is copied there.
	Subpath string `json:"subpath,omitempty"`
	// Image says that such a Dir has the owners of the sandbox's root, and needs no user or group of the host.
	Image bool `json:"image,omitempty"`
	// Label, if set, names the mount in errors.
	Label string `json:"label,omitempty"`
	// NoCopy leaves an empty volume empty. Only, if set, is the file or directory of the volume
	// to mount. It is untrusted.
	NoCopy bool   `json:"noCopy,omitempty"`
	Only   string `json:"only,omitempty"`
	// OwnerOnly creates the volume with mode 755 instead of 777.
	OwnerOnly bool `json:"ownerOnly,omitempty"`
	// Tmpfs or Null, which is /dev/null, takes the place of Dir.
	Tmpfs *tmpfs.Options `json:"tmpfs,omitempty"`
	Null  bool           `json:"null,omitempty"`
	// Host, if set, makes Dir a directory or file of a user of the host.
	Host *HostFile `json:"host,omitempty"`
}

// HostFile is what the daemon found at the source of a mount.
type HostFile struct {
	Device uint64 `json:"device"`
	Inode  uint64 `json:"inode"`
	// Hidden are relative paths without links, which the sandbox must not reach.
	Hidden []string `json:"hidden,omitempty"`
	// Unmapped keeps the host's owners under a root daemon. The mount must be read-only.
	Unmapped bool `json:"unmapped,omitempty"`
}

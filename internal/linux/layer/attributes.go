package layer

import (
	"encoding/binary"
	"errors"
	"strings"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/ondemand"
	"skerry.internal/internal/linux/userns"
)

const (
	nobody         = 65534
	capabilityAttr = "security.capability"
	paxAttrPrefix  = "SCHILY.xattr."
)

// owners converts between an image's ids and those that the helper sees.
type owners ondemand.Owners

func (o owners) onDisk(uid, gid int) (int, int) { return o.UID + o.clamp(uid), o.GID + o.clamp(gid) }

func (o owners) inImage(st *unix.Stat_t) (int, int) {
	return o.clamp(int(st.Uid) - o.UID), o.clamp(int(st.Gid) - o.GID)
}

func (o owners) clamp(id int) int {
	switch {
	case !o.Ranged:
		return 0
	case id < 0 || id == userns.Size || id >= max(o.Count, userns.Size):
		return nobody
	}
	return id
}

// attributes is the metadata of a file, with an image's ids.
type attributes struct {
	uid, gid int
	mode     uint32
	mtime    unix.Timespec
	xattrs   map[string]string
}

// keptXattr reports whether images carry an extended attribute. Those that an overlay
// obeys are never kept.
func keptXattr(name string) bool {
	for _, prefix := range [...]string{"user.overlay.", "user.fuseoverlayfs.", "user.containers."} {
		if strings.HasPrefix(name, prefix) {
			return false
		}
	}
	return strings.HasPrefix(name, "user.") || name == capabilityAttr
}

// capability rewrites file capabilities so that they apply only in a user namespace whose
// root is rootID. See struct vfs_ns_cap_data in linux/capability.h.
func capability(value string, rootID int) (string, bool) {
	const sizeV2, revisionByte = 20, 3
	if len(value) < sizeV2 {
		return "", false
	}
	data := []byte(value[:sizeV2])
	if data[revisionByte] = 2; rootID != 0 {
		data[revisionByte] = 3
		data = binary.LittleEndian.AppendUint32(data, uint32(rootID))
	}
	return string(data), true
}

// apply sets all but the time on an open file or directory.
func (o owners) apply(fd int, a attributes) error {
	if err := o.applyOwnerAndMode(fd, a); err != nil {
		return err
	}
	for name, value := range a.xattrs {
		ok := keptXattr(name)
		if name == capabilityAttr {
			value, ok = capability(value, o.UID)
		}
		if !ok {
			continue
		}
		err := unix.Fsetxattr(fd, name, []byte(value), 0)
		if err != nil && !errors.Is(err, unix.ENOTSUP) && !errors.Is(err, unix.EPERM) {
			return err
		}
	}
	return nil
}

// applyOwnerAndMode changes only what differs, because each change goes through the file system's journal.
func (o owners) applyOwnerAndMode(fd int, a attributes) error {
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return err
	}
	if uid, gid := o.onDisk(a.uid, a.gid); int(st.Uid) != uid || int(st.Gid) != gid {
		if err := unix.Fchown(fd, uid, gid); err != nil {
			return err
		}
	}
	if mode := a.mode & 0o7777; mode != st.Mode&0o7777 || mode > 0o777 { // chown can clear the high bits
		return unix.Fchmod(fd, mode)
	}
	return nil
}

// applyDir is apply for a directory's path.
func (o owners) applyDir(name string, a attributes) error {
	fd, err := unix.Open(name, dirFlags, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	return o.apply(fd, a)
}

// special creates a FIFO, or a symbolic link if target is not empty.
func (o owners) special(name, target string, a attributes) (err error) {
	if target != "" {
		err = unix.Symlink(target, name)
	} else {
		err = unix.Mkfifo(name, a.mode&0o777)
	}
	if err != nil {
		return err
	}
	uid, gid := o.onDisk(a.uid, a.gid)
	return errors.Join(unix.Lchown(name, uid, gid), setTime(name, a.mtime))
}

// file creates a regular file whose content fill writes.
func (o owners) file(dir int, name string, a attributes, fill func(fd int) error) error {
	fd, err := unix.Openat(dir, name, unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL|unix.O_CLOEXEC, a.mode&0o777)
	if err != nil {
		return err
	}
	if err = fill(fd); err == nil {
		err = o.apply(fd, a)
	}
	return errors.Join(err, unix.Close(fd), setTimeAt(dir, name, a.mtime))
}

func setTime(name string, t unix.Timespec) error { return setTimeAt(unix.AT_FDCWD, name, t) }

// setTimeAt sets the modification time. An old access time would invite a scratch cleaner.
func setTimeAt(dir int, name string, t unix.Timespec) error {
	return unix.UtimesNanoAt(dir, name, []unix.Timespec{{Nsec: unix.UTIME_NOW}, t}, unix.AT_SYMLINK_NOFOLLOW)
}

// read returns the attributes of a file. fd is -1 for one that cannot have extended attributes.
func (o owners) read(fd int, st *unix.Stat_t) attributes {
	a := attributes{mode: st.Mode & 0o7777, mtime: st.Mtim}
	a.uid, a.gid = o.inImage(st)
	if fd < 0 {
		return a
	}
	names := sized(func(buf []byte) (int, error) { return unix.Flistxattr(fd, buf) })
	for name := range strings.SplitSeq(names, "\x00") {
		// A PAX record's key cannot contain "=".
		if !keptXattr(name) || strings.Contains(name, "=") {
			continue
		}
		if a.xattrs == nil {
			a.xattrs = map[string]string{}
		}
		if a.xattrs[name] = xattr(fd, name); name == capabilityAttr {
			a.xattrs[name], _ = capability(a.xattrs[name], 0)
		}
	}
	return a
}

// xattr returns an extended attribute, or "".
func xattr(fd int, name string) string {
	return sized(func(buf []byte) (int, error) { return unix.Fgetxattr(fd, name, buf) })
}

func sized(get func([]byte) (int, error)) string {
	n, err := get(nil)
	if err != nil || n == 0 {
		return ""
	}
	buf := make([]byte, n)
	if n, err = get(buf); err != nil {
		return ""
	}
	return string(buf[:n])
}

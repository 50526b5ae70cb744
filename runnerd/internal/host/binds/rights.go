package binds

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"slices"

	"golang.org/x/sys/unix"
)

// checkRights refuses a source in which a user of the container could have more rights than the Unix user.
//
// The kernel gives the container's other users what a file allows to all, also where a group's bits or an
// ACL deny that to the Unix user. The source itself can be checked for that, but not all files below it. A root
// daemon therefore mounts no directory of strangers. Another daemon has only the ids that its user has anyway.
func (s source) checkRights(f *os.File) error {
	if !isRoot() || s.user.UID == 0 {
		return nil
	}
	var st unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &st); err != nil {
		return unavailable(s.field(), err)
	}
	const remedy = "bind a directory that belongs to you or to one of your groups, or use your own runner or pool"
	switch {
	case int(st.Uid) == s.user.UID:
		return nil
	case st.Mode&unix.S_IFMT == unix.S_IFDIR && !s.user.isIn(st.Gid):
		return unsupported(s.field(), remedy, "a root daemon mounts only directories of you or your groups, and the source is neither")
	case s.mount.Host.Unmapped: // checkOpenToAll checks each file, and without faccessat2
		return nil
	}
	rights, err := s.user.rightsOfContainer(f, st)
	if err != nil {
		return unavailable(s.field(), err)
	}
	if s.mount.ReadOnly {
		rights &^= unix.W_OK
	}
	for _, right := range []uint32{unix.R_OK, unix.W_OK, unix.X_OK} {
		err := s.user.do(func() error {
			return unix.Faccessat2(int(f.Fd()), "", rights&right, unix.AT_EACCESS|unix.AT_EMPTY_PATH)
		})
		if errors.Is(err, unix.EACCES) {
			return unsupported(s.field(), remedy, "the source denies you a right that it gives to other users")
		}
		if err != nil && !errors.Is(err, unix.EROFS) && !errors.Is(err, unix.EPERM) { // those deny it to all
			return unavailable(s.field(), err)
		}
	}
	return nil
}

func (u *user) isIn(gid uint32) bool { return int(gid) == u.GID || slices.Contains(u.Groups, int(gid)) }

// rightsOfContainer returns the rights that a file gives to all, or to any of the user's groups.
func (u *user) rightsOfContainer(f *os.File, st unix.Stat_t) (uint32, error) {
	const headerSize, entrySize, owningGroup, namedGroup = 4, 8, 0x04, 0x08
	others, group := st.Mode&0o7, st.Mode>>3&0o7 // with an ACL, group is the mask
	acl := make([]byte, 1<<16)
	size, err := unix.Getxattr(fmt.Sprint("/proc/self/fd/", f.Fd()), "system.posix_acl_access", acl)
	if errors.Is(err, unix.ENODATA) || errors.Is(err, unix.ENOTSUP) {
		return others, nil // the user has the group's bits, if the container does
	}
	if err != nil {
		return 0, err
	}
	rights := others
	for entry := range slices.Chunk(acl[headerSize:size], entrySize) {
		tag, allowed, id := binary.LittleEndian.Uint16(entry), binary.LittleEndian.Uint16(entry[2:]), binary.LittleEndian.Uint32(entry[4:])
		if tag == owningGroup && u.isIn(st.Gid) || tag == namedGroup && u.isIn(id) {
			rights |= uint32(allowed) & group
		}
	}
	return rights, nil
}

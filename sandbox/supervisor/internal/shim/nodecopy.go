package shim

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/wire"
)

const aclAttribute = "system.posix_acl_access"

// The tags of an ACL's entries, from linux/posix_acl.h.
const (
	aclOwner       = 0x01
	aclUser        = 0x02
	aclOwningGroup = 0x04
	aclGroup       = 0x08
	aclMask        = 0x10
	aclOthers      = 0x20
)

// copyNode creates a node for the same device at target, which more users may open.
//
// The copy keeps the owner, group and mode, and only gains an ACL. The sandbox so cannot change it. That matters, because
// Ascend's driver remembers those of a node that is opened, and gives them to the host's nodes that it creates later
// (uda_refresh_dev_ownership in uda_access.c).
func copyNode(from *os.File, target string, access wire.NodeAccess) error {
	var st unix.Stat_t
	if err := unix.Fstat(int(from.Fd()), &st); err != nil {
		return err
	}
	if st.Mode&unix.S_IFMT != unix.S_IFCHR {
		return errors.New("not a character device")
	}
	if _, err := unix.Getxattr(fmt.Sprint(ownDescriptor, from.Fd()), aclAttribute, nil); err == nil {
		return errors.New("the operator has set an ACL")
	}
	if err := unix.Mknod(target, unix.S_IFCHR, int(st.Rdev)); err != nil {
		return err
	}
	if err := unix.Chown(target, int(st.Uid), int(st.Gid)); err != nil {
		return err
	}
	if err := unix.Setxattr(target, aclAttribute, encodeACL(st.Mode, access), 0); err != nil {
		return err
	}
	if err := unix.Mount(target, target, "", unix.MS_BIND, ""); err != nil {
		return err
	}
	return unix.Mount("", target, "", unix.MS_REMOUNT|unix.MS_BIND|unix.MS_NOSUID, "") // without the stage's nodev
}

// encodeACL returns an ACL that also sets a file's mode. The mask is the group's part of that, and limits the added entries.
func encodeACL(mode uint32, access wire.NodeAccess) []byte {
	const version, noID = 2, math.MaxUint32
	acl := binary.LittleEndian.AppendUint32(nil, version)
	add := func(tag uint16, permissions uint32, ids ...uint32) {
		for _, id := range slices.Compact(slices.Sorted(slices.Values(ids))) {
			acl = binary.LittleEndian.AppendUint16(acl, tag)
			acl = binary.LittleEndian.AppendUint16(acl, uint16(permissions&0o7))
			acl = binary.LittleEndian.AppendUint32(acl, id)
		}
	}
	add(aclOwner, mode>>6, noID)
	add(aclUser, mode>>6, access.Users...)
	add(aclOwningGroup, mode>>3, noID)
	add(aclGroup, mode>>3, access.Groups...)
	add(aclMask, mode>>3, noID)
	add(aclOthers, mode, noID)
	return acl
}

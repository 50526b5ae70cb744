//go:build unix

package trustdir

import (
	"encoding/binary"
	"io/fs"

	"golang.org/x/sys/unix"
)

// The format of a POSIX ACL, from Linux's posix_acl_xattr.h.
const (
	aclAttribute = "system.posix_acl_access"
	aclHeader    = 4
	aclEntry     = 8
	aclMaxSize   = 64 << 10

	namedUser   = 0x02
	owningGroup = 0x04
	namedGroup  = 0x08
)

// grantees returns those in the group class of a file who have a permission that its group bits allow.
func grantees(e entry, permission fs.FileMode) (users, groups []int) {
	acl := make([]byte, aclMaxSize)
	size, err := unix.Getxattr(e.path, aclAttribute, acl)
	if err != nil || size < aclHeader {
		return nil, []int{e.gid()}
	}
	for rest := acl[aclHeader:size]; len(rest) >= aclEntry; rest = rest[aclEntry:] {
		if fs.FileMode(binary.LittleEndian.Uint16(rest[2:]))&permission == 0 {
			continue
		}
		id := int(binary.LittleEndian.Uint32(rest[4:]))
		switch binary.LittleEndian.Uint16(rest) {
		case namedUser:
			users = append(users, id)
		case owningGroup:
			groups = append(groups, e.gid())
		case namedGroup:
			groups = append(groups, id)
		}
	}
	return users, groups
}

package extras

import (
	"encoding/binary"
	"math"
)

// The attributes in which Linux keeps POSIX ACLs, and their format.
const (
	accessACL  = "system.posix_acl_access"
	defaultACL = "system.posix_acl_default"

	aclVersion    = 2
	aclHeaderSize = 4
	aclRuleSize   = 8
	tagNamedUser  = 0x02
	tagNamedGroup = 0x08
)

// acl is a POSIX ACL without ids. Its named user and named group are the tree's owner, whose ids differ between runners.
type acl []aclRule

type aclRule struct {
	Tag  uint16 `json:"tag"`
	Perm uint16 `json:"perm"`
}

func (o Owner) idFor(tag uint16) uint32 {
	switch tag {
	case tagNamedUser:
		return uint32(o.UID)
	case tagNamedGroup:
		return uint32(o.GID)
	}
	return math.MaxUint32
}

// parseACL returns nil for an ACL that names another user or group. A sandbox maps only the
// owner's ids, so that ACL was inherited from the host's directories, and belongs to the host.
func parseACL(value []byte, owner Owner) acl {
	var rules acl
	for at := aclHeaderSize; at+aclRuleSize <= len(value); at += aclRuleSize {
		rule := aclRule{Tag: binary.LittleEndian.Uint16(value[at:]), Perm: binary.LittleEndian.Uint16(value[at+2:])}
		named := rule.Tag == tagNamedUser || rule.Tag == tagNamedGroup
		if named && binary.LittleEndian.Uint32(value[at+4:]) != owner.idFor(rule.Tag) {
			return nil
		}
		rules = append(rules, rule)
	}
	return rules
}

func (a acl) encode(owner Owner) []byte {
	value := binary.LittleEndian.AppendUint32(nil, aclVersion)
	for _, rule := range a {
		value = binary.LittleEndian.AppendUint16(value, rule.Tag)
		value = binary.LittleEndian.AppendUint16(value, rule.Perm)
		value = binary.LittleEndian.AppendUint32(value, owner.idFor(rule.Tag))
	}
	return value
}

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

// aclName is the user or the group of a rule.
type aclName struct {
	tag uint16
	id  uint32
}

// othersIn returns the users and groups that an ACL names besides the owner's.
func othersIn(value []byte, owner Owner) (others []aclName) {
	for at := aclHeaderSize; at+aclRuleSize <= len(value); at += aclRuleSize {
		name := aclName{binary.LittleEndian.Uint16(value[at:]), binary.LittleEndian.Uint32(value[at+4:])}
		named := name.tag == tagNamedUser || name.tag == tagNamedGroup
		if named && name.id != owner.idFor(name.tag) {
			others = append(others, name)
		}
	}
	return others
}

// parseACL returns nil for an ACL that names another user or group, whose ids mean nothing on another runner.
func parseACL(value []byte, owner Owner) acl {
	if len(othersIn(value, owner)) > 0 {
		return nil
	}
	var rules acl
	for at := aclHeaderSize; at+aclRuleSize <= len(value); at += aclRuleSize {
		rules = append(rules, aclRule{Tag: binary.LittleEndian.Uint16(value[at:]), Perm: binary.LittleEndian.Uint16(value[at+2:])})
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

package sandbox

import (
	"os"
	"slices"

	"skerry.internal/internal/linux/sudo"
	"skerry.internal/internal/linux/userns"
)

// BindUser is the user of the host whose files a writable root mounts. There, the sandbox's root is that user.
type BindUser struct {
	UID, GID int
	// Groups are the supplementary ones. With a root daemon, Policy.Groups must have Root.BindGroups.
	Groups []int
	// FirstID starts the user's own 65,536 ids on the disk, for the sandbox's other users. Only a root daemon needs it.
	FirstID int
}

func (p Policy) bindUser() *BindUser {
	if p.Root == nil {
		return nil
	}
	return p.Root.BindUser
}

// bindsNeedGroups reports whether access to the user's files can depend on the host's groups.
func (p Policy) bindsNeedGroups() bool { return p.bindUser() != nil && len(p.bindUser().Groups) > 0 }

// ownerGroups returns the sandbox's numbers of the host groups that a root daemon adds only for the user's files.
func (p Policy) ownerGroups() (inside []uint32) {
	if !p.bindsNeedGroups() || os.Getuid() != 0 {
		return nil
	}
	uses := map[int]int{}
	for _, gid := range slices.Concat(p.DeviceGroups, p.Groups) {
		uses[gid]++
	}
	for _, ids := range p.rootIDs().GIDs {
		for _, gid := range p.Root.BindGroups() {
			if uses[gid] == 1 && gid != int(p.HostGID) && ids.Host <= gid && gid < ids.Host+ids.Count {
				inside = append(inside, uint32(ids.Inside+gid-ids.Host))
			}
		}
	}
	return inside
}

// withoutBindUser is the policy for the sandbox's other users.
func (p Policy) withoutBindUser() Policy {
	if p.Root != nil {
		p.Root = new(*p.Root)
		p.Root.BindUser = nil
	}
	return p
}

// maxNumberedGroups keeps a mount's map within the kernel's limit of one page.
const maxNumberedGroups = 32

// BindGroups returns the host's ids that stand for the BindUser's groups under a root daemon.
// A group keeps its number in the sandbox if the Layer has that id.
func (r *Root) BindGroups() []int {
	groups := slices.Clone(r.BindUser.Groups)
	for i, gid := range groups[:min(len(groups), maxNumberedGroups)] {
		for _, ids := range r.Layer.AllIDs().GIDs {
			if ids.Inside <= gid && gid < ids.Inside+ids.Count {
				groups[i] = ids.Host + gid - ids.Inside
			}
		}
	}
	return groups
}

// bindOwner returns nil if commands with the user's uid can use its files anyway.
func (p Policy) bindOwner() *sudo.Owner {
	user := p.bindUser()
	if user == nil || user.UID == 0 || !p.Root.Layer.IDs.Ranged() {
		return nil
	}
	owner := &sudo.Owner{UID: uint32(user.UID), GID: uint32(user.GID), Writable: map[string]bool{}}
	for _, s := range p.Root.Scratch {
		if s.Host != nil {
			owner.Writable[s.Path] = !s.ReadOnly
		}
	}
	return owner
}

// mountIDs gives a root daemon's sandbox the user's rights in those mounts, and no others.
// Another daemon is that user, and needs none.
func (p Policy) mountIDs() *userns.IDs {
	user := p.bindUser()
	if user == nil || os.Getuid() != 0 {
		return nil
	}
	own, held := p.Root.Layer.AllIDs(), p.rootIDs()
	for _, gid := range slices.Concat(p.DeviceGroups, p.Groups, []int{int(p.HostGID)}) {
		held.GIDs = append(slices.Clip(held.GIDs), userns.Range{Host: gid, Count: 1})
	}
	for _, gid := range user.Groups {
		held.GIDs = userns.Without(held.GIDs, gid, 1)
	}
	if user.UID != 0 { // root gets each id as it is, as in Docker
		own.UIDs, own.GIDs = user.onDisk(user.UID, own.UIDs[0]), user.onDisk(user.GID, own.GIDs[0])
	}
	for i, host := range p.Root.BindGroups() {
		if gid := user.Groups[i]; host != gid {
			own.GIDs = append(userns.Without(own.GIDs, host, 1), userns.Range{Inside: gid, Host: host, Count: 1})
		}
	}
	return &userns.IDs{UIDs: withStrangers(own.UIDs, held.UIDs), GIDs: withStrangers(own.GIDs, held.GIDs)}
}

// onDisk stores a range's root as id.
func (u *BindUser) onDisk(id int, r userns.Range) []userns.Range {
	r.Inside = u.FirstID
	return append(userns.Without([]userns.Range{r}, r.Host, 1), userns.Range{Inside: id, Host: r.Host, Count: 1})
}

// withStrangers maps all further owners to themselves, except those that the sandbox holds. The kernel
// refuses writes to a file or directory without a mapped owner, whatever its group may do.
func withStrangers(own, held []userns.Range) []userns.Range {
	rest := userns.Everything()
	for _, r := range own {
		rest = userns.Without(rest, r.Inside, r.Count)
	}
	for _, r := range held {
		rest = userns.Without(rest, r.Host, r.Count)
	}
	return slices.Concat(own, rest)
}

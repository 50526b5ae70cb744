package sandbox

import (
	"os"
	"slices"
)

// sharesOwnedFiles reports whether the sandbox has mounts, other than binds, that need the groups of the agent or the daemon.
func (p Policy) sharesOwnedFiles() bool {
	return os.Getuid() == 0 && (p.Workspace != "" || p.EnvPrefix != "") || p.withoutBindUser().hasVolumes()
}

// needlessGroups returns the sandbox's numbers of init's groups that its users must not keep along with
// those of its devices. An ordinary daemon's own group is the image's group 0.
func (p Policy) needlessGroups() (inside []uint32) {
	if !p.writableRoot() || p.sharesOwnedFiles() {
		return nil
	}
	held := p.Groups
	if os.Getuid() != 0 {
		held = []int{os.Getgid()}
	}
	for _, ids := range p.rootIDs().GIDs {
		for _, gid := range held {
			if ids.Host <= gid && gid < ids.Host+ids.Count && !slices.Contains(p.DeviceGroups, gid) {
				inside = append(inside, uint32(ids.Inside+gid-ids.Host))
			}
		}
	}
	return inside
}

package launch

import (
	"context"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"skerry.internal/internal/linux/lease"
	"skerry.internal/runnerd/internal/device/leases"
	"skerry.internal/sandbox"
)

func leaseDir(r *request) string { return filepath.Join(filepath.Dir(r.Instance.Dir), "lease") }

// ownDir takes a command's files, because its instance can be deleted while it is launched.
func ownDir(r *request) string { return r.dir }

// leaseSocketHook serves skerry-lease in an instance that may use it.
func leaseSocketHook(server *leases.Server) hook {
	if server == nil {
		return hook{}
	}
	open := func(r *request) error {
		if !r.Instance.Sandbox.Leases {
			return nil
		}
		return server.Open(r.id, r.Resources.Family, leaseDir(r))
	}
	return hook{prepare: func(_ context.Context, r *request) error { return open(r) }, resume: open, release: server.Release}
}

// leaseFilesHook gives such an instance's sandboxes the program and the socket. heldDir gets the file that counts a sandbox's devices.
func leaseFilesHook(heldDir func(*request) string) hook {
	return hook{apply: func(r *request, p *sandbox.Policy) error {
		if !r.Instance.Sandbox.Leases {
			return nil
		}
		p.ReadOnly = append(p.ReadOnly, sandbox.Bind{Source: leaseDir(r), Target: lease.Dir})
		p.Paths = extendPath(p.Paths, path.Join(lease.Dir, lease.BinDir))
		if r.Devices == nil {
			return nil
		}
		if r.Instance.Leased && p.Root != nil && p.Root.Layer.IDs.Ranged() && gainsGroupZero(r.Instance.User, p, daemonGroups()) {
			return refuse("the chips need a group of the runner's user, which comes only together with this instance's group 0; " +
				"run skerry-lease as root or as a member of group 0, or ask an admin for a root runner")
		}
		held, err := leases.HeldFile(heldDir(r), r.Devices.Count)
		p.ReadOnly = append(p.ReadOnly, sandbox.Bind{Source: held, Target: path.Join(lease.Dir, lease.HeldFile)})
		return err
	}}
}

// hostGroups are those of a daemon that is not root. Its instances' group 0 is its primary one.
type hostGroups struct {
	primary       int
	supplementary []int
}

// daemonGroups returns the zero value for a root daemon, which chooses a sandbox's groups.
func daemonGroups() hostGroups {
	if os.Getuid() == 0 {
		return hostGroups{}
	}
	all, _ := os.Getgroups() // it cannot fail
	return hostGroups{os.Getgid(), all}
}

// gainsGroupZero reports whether a lease would have the group 0, which its caller, USER:GID, lacks. A sandbox cannot
// name the daemon's other groups, so it keeps either all of the daemon's supplementary groups or none.
func gainsGroupZero(caller string, p *sandbox.Policy, daemon hostGroups) bool {
	if strings.HasSuffix(caller, ":0") || slices.Contains(p.Profile.Groups, "0") {
		return false
	}
	keepsAll := len(p.DeviceGroups) > 0 && slices.ContainsFunc(daemon.supplementary, func(gid int) bool { return gid != daemon.primary })
	return keepsAll && slices.Contains(daemon.supplementary, daemon.primary) && !slices.Contains(p.DeviceGroups, daemon.primary)
}

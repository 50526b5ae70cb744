package launch

import (
	"cmp"
	"fmt"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"skerry.internal/runnerd/workspace"
	"skerry.internal/sandbox"
)

// Account is the host identity of a project. A zero ID stands for the agent's own.
type Account struct {
	UID, GID int
	Groups   []int
}

// Accounts are indexed by project.
type Accounts map[string]Account

// Owner returns who should own a workspace of the project.
func (a Accounts) Owner(project string, w *workspace.Workspace) (uid, gid int) {
	owner := a[project].owner(user{w.UID, w.GID})
	return owner.uid, owner.gid
}

func (a Account) owner(agent user) user {
	return user{cmp.Or(a.UID, agent.uid), cmp.Or(a.GID, agent.gid)}
}

// identityHook sets the command's host user and groups.
func identityHook(accounts Accounts) hook {
	return hook{apply: func(r *request, p *sandbox.Policy) error {
		if r.owner.uid < 0 {
			return nil
		}
		p.HostUID, p.HostGID = uint32(r.owner.uid), uint32(r.owner.gid)
		p.Groups = slices.Clone(accounts[r.Attachments.Project].Groups)
		if r.owner.gid != r.agent.gid {
			p.Groups = append(p.Groups, r.gatewayGroup())
		}
		return shareEnvironment(p)
	}}
}

// shareEnvironment lets a project's user, or a fork, read a private environment
// through the group of the agent that built it. No host account is in that group.
func shareEnvironment(policy *sandbox.Policy) error {
	if policy.EnvPrefix == "" {
		return nil
	}
	var st unix.Stat_t
	if err := unix.Stat(policy.EnvPrefix, &st); err != nil {
		return fmt.Errorf("open environment: %w", err)
	}
	if st.Uid == policy.HostUID || st.Mode&0o005 == 0o005 {
		return nil
	}
	policy.Groups = append(policy.Groups, int(st.Gid))
	return os.Chmod(policy.EnvPrefix, 0o750)
}

package launch

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"slices"

	"skerry.internal/runnerd/execution"
	"skerry.internal/runnerd/workspace"
	"skerry.internal/sandbox"
)

// instanceHook gives a sandbox an instance's files. The instance's own sandbox serves its
// commands. A command with devices gets a second one, on the same root and network.
func instanceHook() hook {
	return hook{complete: addBootID, apply: func(r *request, p *sandbox.Policy) error {
		if r.Instance == nil {
			return nil
		}
		in, box := r.Instance, r.Instance.Sandbox
		p.Cwd, p.User, p.Shell, p.SudoUser = r.Cwd, in.User, in.Shell, box.SudoUser
		p.Profile, p.CPUShares = box.Profile, box.CPUShares
		p.Serve, p.Join = r.serves(), box.Join
		if !p.Serve {
			p.Join = in.Dir
		}
		if in.HostSystem {
			p.Home, p.Tmp = filepath.Join(box.Root.Path(), sandbox.HomeDir), filepath.Join(box.Root.Path(), "tmp")
		} else {
			p.Root = &sandbox.Root{Layer: &box.Root, Env: box.ImageEnv, Scratch: box.Scratch, ReadOnly: box.ReadOnlyRoot}
		}
		p.Limits.CPUs = cmp.Or(r.Resources.CPUs, box.Limits.CPUs, p.Limits.CPUs)
		p.Limits.MemoryBytes = cmp.Or(r.Resources.Memory, box.Limits.Memory, p.Limits.MemoryBytes)
		p.ShmBytes = cmp.Or(r.Resources.Shm, box.Limits.Shm, p.ShmBytes)
		addVirtualMounts(r, p)
		return nil
	}}
}

// addVirtualMounts limits a tmpfs by itself, because the host may have no memory cgroup.
func addVirtualMounts(r *request, p *sandbox.Policy) {
	for _, m := range r.Instance.Sandbox.Virtual {
		if m.Tmpfs != nil {
			m.Tmpfs = new(*m.Tmpfs)
			m.Tmpfs.Limit(uint64(p.Limits.MemoryBytes))
			m.Tmpfs.Limit(r.settings.MaxTmpfs)
			if !p.Root.Layer.IDs.Ranged() {
				m.Tmpfs.UID, m.Tmpfs.GID = 0, 0
			}
		}
		p.Root.Scratch = append(slices.Clip(p.Root.Scratch), m)
	}
}

// addBootID gives an instance a new boot_id at each start, by which programs tell that their pid and
// lock files are stale. Its second sandboxes get the same. On a full disk, it keeps an earlier one.
func addBootID(_ context.Context, r *request, p *sandbox.Policy) error {
	if r.Instance == nil {
		return nil
	}
	file := filepath.Join(filepath.Dir(r.Instance.Dir), "boot_id")
	if id, err := os.ReadFile("/proc/sys/kernel/random/uuid"); err == nil && r.serves() {
		if os.WriteFile(file+".new", id, 0o600) == nil && os.Chmod(file+".new", 0o644) == nil {
			_ = os.Rename(file+".new", file)
		}
	}
	if _, err := os.Stat(file); err == nil {
		p.BootID = file
	}
	return nil
}

// serves reports whether the sandbox is an instance.
func (r *request) serves() bool { return r.Instance != nil && r.Instance.ID == r.id }

// served reports whether it is a command that needs no sandbox, because an instance's init starts it.
func (r *request) served() bool { return r.Instance != nil && r.Instance.Sandbox == nil }

// instanceUsers returns the agent's host user, and the one that its files belong to.
func instanceUsers(in *execution.Instance, account Account) (agent, owner user) {
	box := in.Sandbox
	agent = user{box.UID, box.UID}
	switch {
	case box.UID < 0:
		return agent, agent
	case in.HostSystem:
		uid, gid := box.Root.IDs.Root()
		return agent, user{uid, gid}
	}
	return agent, account.owner(agent)
}

// UpdateNetwork applies a launch's network filter to its running sandbox.
func (l *Launcher) UpdateNetwork(id string, launch execution.Launch) error {
	n, _, err := l.request(id, nil, launch).network()
	if err != nil || n.Policy == nil {
		return err
	}
	l.cfg.Gateway.Update(id, n.Policy)
	return nil
}

// InstanceOwner returns the host user of an agent's commands, which is negative if the daemon is not root. w may be nil.
func (l *Launcher) InstanceOwner(w *workspace.Workspace, launch execution.Launch) (uid, gid int) {
	r := l.request(launch.Instance.ID, w, launch)
	return r.owner.uid, r.owner.gid
}

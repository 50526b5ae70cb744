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

// instanceHook makes an instance's own sandbox, which serves its commands.
func instanceHook() hook {
	return hook{complete: renewBootID, apply: func(r *request, p *sandbox.Policy) error {
		p.Serve, p.Join = true, r.Instance.Sandbox.Join
		return nil
	}}
}

// secondSandboxHook puts a command with devices on its instance's network.
func secondSandboxHook() hook {
	return hook{apply: func(r *request, p *sandbox.Policy) error {
		p.Join = r.Instance.Dir
		return nil
	}}
}

// instanceRootHook gives a sandbox an instance's files, user and limits.
func instanceRootHook() hook {
	return hook{complete: addBootID, apply: func(r *request, p *sandbox.Policy) error {
		in, box := r.Instance, r.Instance.Sandbox
		p.Cwd, p.User, p.Shell, p.SudoUser = r.Cwd, in.User, in.Shell, box.SudoUser
		p.Profile, p.CPUShares = box.Profile, box.CPUShares
		if !p.Serve && in.Main == nil {
			p.Profile.ProcessOne = ""
		}
		if in.HostSystem {
			p.Profile.ProcessOne = ""
			p.Home, p.Tmp = filepath.Join(box.Root.Path(), sandbox.HomeDir), filepath.Join(box.Root.Path(), "tmp")
		} else {
			p.Root = &sandbox.Root{Layer: &box.Root, Env: box.ImageEnv, Scratch: box.Scratch, ReadOnly: box.ReadOnlyRoot}
		}
		p.Limits.CPUs = cmp.Or(r.Resources.CPUs, box.Limits.CPUs, p.Limits.CPUs)
		p.Limits.MemoryBytes = cmp.Or(r.Resources.Memory, box.Limits.Memory, p.Limits.MemoryBytes)
		p.MemoryRequested = p.MemoryRequested || box.Limits.Memory > 0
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

func bootIDFile(in *execution.Instance) string { return filepath.Join(filepath.Dir(in.Dir), "boot_id") }

// renewBootID gives an instance a new boot_id at each start, by which programs tell that their pid and
// lock files are stale. On a full disk, it keeps an earlier one.
func renewBootID(_ context.Context, r *request, _ *sandbox.Policy) error {
	file := bootIDFile(r.Instance)
	if id, err := os.ReadFile("/proc/sys/kernel/random/uuid"); err == nil {
		if os.WriteFile(file+".new", id, 0o600) == nil && os.Chmod(file+".new", 0o644) == nil {
			_ = os.Rename(file+".new", file)
		}
	}
	return nil
}

func addBootID(_ context.Context, r *request, p *sandbox.Policy) error {
	file := bootIDFile(r.Instance)
	if _, err := os.Stat(file); err == nil {
		p.BootID = file
	}
	return nil
}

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

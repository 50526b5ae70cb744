package runnerd

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/resources"
	"skerry.internal/internal/skillpack"
	"skerry.internal/runnerd/execution"
	"skerry.internal/runnerd/workspace"
	"skerry.internal/sandbox"
	"skerry.internal/sandbox/supervisor"
)

// attach adds volumes, skills, the home and a shared loopback. It checks access again,
// because the configuration may have changed while the execution was queued.
func (l *launcher) attach(s *settings, w *workspace.Workspace, a execution.Attachments, policy *sandbox.Policy) (err error) {
	if uid, gid := l.accounts.owner(a.Project, w); len(a.Volumes) > 0 && uid >= 0 && (uint32(uid) != policy.HostUID || uint32(gid) != policy.HostGID) {
		return &execution.RefusedError{Detail: "the project's host user changed while the command was queued; repeat the call"}
	}
	for _, name := range a.Volumes {
		v := s.Volumes[name]
		if !resources.MayMount(a.Project, v.Projects) {
			return &execution.RefusedError{Detail: fmt.Sprintf("the volume %q is no longer available to your project", name)}
		}
		source, err := v.source()
		if err != nil {
			l.log.Error("volume is unavailable", "volume", name, "err", err)
			return &execution.RefusedError{Detail: fmt.Sprintf("the runner cannot open the directory of the volume %q; ask its operator", name)}
		}
		policy.Volumes = append(policy.Volumes, sandbox.Volume{Name: name, Source: source, Writable: v.Writable})
	}
	if err := l.attachSkills(a.Skills, policy); err != nil {
		return err
	}
	if a.Join != "" {
		policy.Join = l.cfg.executionDir(a.Join)
	}
	if a.PersistentHome {
		policy.Home, err = w.MakeHome()
	}
	return err
}

func (l *launcher) attachSkills(dir string, policy *sandbox.Policy) error {
	if dir == "" {
		return nil
	}
	env := map[string]string{skillpack.DirVariable: skillpack.Dir, "SCIENCEDISCOVERY_SKILL_EXTENSIONS_DIR": sandbox.WorkspaceDir}
	maps.Copy(env, policy.Env)
	bind := sandbox.Bind{Source: dir, Target: skillpack.Dir}
	policy.Env, policy.ReadOnly = env, append(policy.ReadOnly, bind)
	return l.host.MakePlaces([]sandbox.Bind{bind})
}

// identify sets the command's host user and groups.
func (l *launcher) identify(w *workspace.Workspace, project string, policy *sandbox.Policy) error {
	uid, gid := w.Owner()
	if uid < 0 {
		return nil
	}
	policy.HostUID, policy.HostGID = uint32(uid), uint32(gid)
	policy.Groups = slices.Clone(l.accounts[project].groups)
	if gid != w.GID {
		policy.Groups = append(policy.Groups, gateGroup(w))
	}
	return shareEnvironment(policy)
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

// attachmentRefusal converts the errors that an agent can act on.
func attachmentRefusal(err error) error {
	var p *sandbox.PolicyError
	switch {
	case errors.Is(err, supervisor.ErrJoinEnded):
		return &execution.RefusedError{Detail: supervisor.ErrJoinEnded.Error()}
	case errors.As(err, &p) && (p.Field == "Volumes" || p.Field == "Home"):
		return &execution.RefusedError{Detail: p.Problem}
	}
	return err
}

package launch

import (
	"context"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"skerry.internal/internal/api/resources"
	"skerry.internal/internal/format/skillpack"
	"skerry.internal/sandbox"
	"skerry.internal/sandbox/supervisor"
)

// Volume is a host directory that commands can request.
type Volume struct {
	Path     string
	Writable bool
	Projects []string
}

// Source returns the directory to mount. The trailing dot triggers an automount.
func (v Volume) Source() (string, error) {
	if _, err := os.Stat(v.Path + "/."); err != nil && !os.IsPermission(err) { // NFS may deny root
		return "", err
	}
	return filepath.EvalSymlinks(v.Path)
}

// openVolume checks access again, because the configuration may have changed while
// the execution was queued.
func (r *request) openVolume(name string, accounts Accounts, log *slog.Logger) (sandbox.Volume, error) {
	project := r.Attachments.Project
	if owner := accounts[project].owner(r.agent); owner.uid >= 0 && owner != r.owner {
		return sandbox.Volume{}, refuse("the project's host user changed while the command was queued; repeat the call")
	}
	return r.settings.volume(name, project, log)
}

func volumeHook(accounts Accounts, log *slog.Logger) hook {
	return hook{apply: func(r *request, p *sandbox.Policy) error {
		for _, name := range r.Attachments.Volumes {
			v, err := r.openVolume(name, accounts, log)
			if err != nil {
				return err
			}
			v.Writable = v.Writable && !r.Attachments.ReadOnlyVolumes
			p.Volumes = append(p.Volumes, v)
		}
		return nil
	}}
}

// volumePartHook mounts files and directories of volumes in an instance.
func volumePartHook(accounts Accounts, log *slog.Logger) hook {
	return hook{complete: func(_ context.Context, r *request, p *sandbox.Policy) error {
		for _, part := range r.Instance.Sandbox.Parts {
			v, err := r.openVolume(part.Volume, accounts, log)
			if err != nil {
				return err
			}
			part.Mount.Dir, part.Mount.ReadOnly = v.Source, part.Mount.ReadOnly || !v.Writable
			p.Root.Scratch = append(slices.Clip(p.Root.Scratch), part.Mount)
		}
		return nil
	}}
}

func (s Settings) volume(name, project string, log *slog.Logger) (sandbox.Volume, error) {
	v := s.Volumes[name]
	if !resources.MayMount(project, v.Projects) {
		return sandbox.Volume{}, refuse("the volume %q is no longer available to your project", name)
	}
	source, err := v.Source()
	if err != nil {
		log.Error("volume is unavailable", "volume", name, "path", v.Path, "err", err)
		return sandbox.Volume{}, refuse("the runner cannot open the directory of the volume %q; ask its operator", name)
	}
	return sandbox.Volume{Name: name, Source: source, Writable: v.Writable}, nil
}

func skillHook(host *sandbox.Host) hook {
	return hook{apply: func(r *request, p *sandbox.Policy) error {
		if r.Attachments.Skills == "" {
			return nil
		}
		env := map[string]string{skillpack.DirVariable: skillpack.Dir, "SCIENCEDISCOVERY_SKILL_EXTENSIONS_DIR": sandbox.WorkspaceDir}
		maps.Copy(env, p.Env)
		bind := sandbox.Bind{Source: r.Attachments.Skills, Target: skillpack.Dir}
		p.Env, p.ReadOnly = env, append(p.ReadOnly, bind)
		return host.MakePlaces([]sandbox.Bind{bind})
	}}
}

// joinHook shares the loopback interface of another execution.
func joinHook(executionDir func(id string) string) hook {
	return hook{
		prepare: func(ctx context.Context, r *request) error {
			if r.Attachments.Join == "" {
				return nil
			}
			return supervisor.AwaitSandbox(ctx, executionDir(r.Attachments.Join))
		},
		apply: func(r *request, p *sandbox.Policy) error {
			if r.Attachments.Join != "" {
				p.Join = executionDir(r.Attachments.Join)
			}
			return nil
		},
	}
}

func homeHook() hook {
	return hook{apply: func(r *request, p *sandbox.Policy) (err error) {
		if r.Attachments.PersistentHome {
			p.Home, err = r.workspace.MakeHome()
		}
		return err
	}}
}

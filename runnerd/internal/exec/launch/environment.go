package launch

import (
	"context"
	"errors"
	"fmt"
	"maps"

	"skerry.internal/envmgr"
	"skerry.internal/internal/linux/exitcause"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/environments"
	"skerry.internal/runnerd/execution"
	"skerry.internal/runnerd/internal/environment/programs"
	"skerry.internal/sandbox"
)

// rankEnvironmentHook unpacks a rank's environment early, so that no other rank waits for it after the start.
func rankEnvironmentHook(c Config) hook {
	return hook{acquire: func(ctx context.Context, _ *skerryv1.Execution, l execution.Launch) error {
		if l.Rank.Prefix != "" {
			return nil
		}
		return show(ctx, c.Prefixes, l.Environment)
	}}
}

// environmentHook mounts the prefix that a command uses.
func environmentHook(c Config) hook {
	return hook{
		prepare: func(ctx context.Context, r *request) error {
			if r.plan.prefix != "" {
				return nil
			}
			return show(ctx, c.Prefixes, r.Environment)
		},
		apply: func(r *request, p *sandbox.Policy) error {
			if r.plan.prefix != "" {
				p.EnvPrefix = r.plan.prefix
			} else if r.Environment != "" {
				p.EnvPrefix = c.Prefixes().Path(r.Environment)
			}
			if r.CheckVenv {
				env := map[string]string{}
				maps.Copy(env, p.Env)
				env[exitcause.CheckVenvVariable], p.Env = sandbox.EnvDir, env
			}
			return nil
		},
	}
}

// buildHook mounts the prefix that a build step changes, and the step's tools.
func buildHook(c Config) hook {
	return hook{
		prepare: func(ctx context.Context, r *request) error { return show(ctx, c.Prefixes, r.Build.Tools) },
		apply: func(r *request, p *sandbox.Policy) error {
			b := r.Build
			p.Workspace, p.EnvPrefix, p.EnvWritable = r.workspace.Scratch(), r.files, b.Writes
			p.Limits.CPUs, p.Limits.MemoryBytes = c.BuildLimits.CPUs, c.BuildLimits.MemoryBytes
			p.ReadOnly = append(p.ReadOnly, programs.Binds(c.DataDir)...)
			if archives := c.Prefixes().Archives(); b.Writes && archives != "" {
				p.ReadOnly = append(p.ReadOnly, sandbox.Bind{Source: archives, Target: envmgr.ArchivesDir})
			}
			if b.Tools != "" {
				p.ReadOnly = append(p.ReadOnly, sandbox.Bind{Source: c.Prefixes().Path(b.Tools), Target: envmgr.ToolsDir})
			}
			return nil
		},
	}
}

// show puts a revision's files on the disk.
func show(ctx context.Context, prefixes func() *environments.Prefixes, revision string) error {
	if revision == "" {
		return nil
	}
	err := prefixes().ShowByID(ctx, revision)
	if _, removed := errors.AsType[*envmgr.Error](err); removed {
		return refuse("its environment's revision %s was removed before it began; repeat the call", revision)
	}
	if err != nil {
		return fmt.Errorf("show environment: %w", err)
	}
	return nil
}

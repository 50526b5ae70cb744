package launch

import (
	"context"
	"errors"
	"fmt"

	"skerry.internal/envmgr"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/environments"
	"skerry.internal/runnerd/execution"
	"skerry.internal/runnerd/internal/programs"
	"skerry.internal/sandbox"
)

// environmentHook mounts the prefix that a command uses or a build step changes.
func environmentHook(c Config) hook {
	return hook{
		acquire: func(ctx context.Context, _ *skerryv1.Execution, l execution.Launch) error {
			if l.Rank == nil || l.Rank.Prefix != "" {
				return nil
			}
			return show(ctx, c.Prefixes, l.Environment) // so that no other rank waits for it after the start
		},
		prepare: func(ctx context.Context, r *request) error {
			if r.Rank != nil && r.Rank.Prefix != "" {
				return nil
			}
			if err := show(ctx, c.Prefixes, r.Environment); err != nil || r.Build == nil {
				return err
			}
			return show(ctx, c.Prefixes, r.Build.Tools)
		},
		apply: func(r *request, p *sandbox.Policy) error {
			if r.Rank != nil && r.Rank.Prefix != "" {
				p.EnvPrefix = r.Rank.Prefix
			} else if r.Environment != "" {
				p.EnvPrefix = c.Prefixes().Path(r.Environment)
			}
			b := r.Build
			if b == nil {
				return nil
			}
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

package runnerd

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"syscall"

	"skerry.internal/internal/linux/hostprobe"
	"skerry.internal/runnerd/internal/environment/programs"
)

// packageTools returns uv and the conda program, as configured or as found on the host.
func (d *Daemon) packageTools(ctx context.Context) (uv, conda programs.Program, err error) {
	finder := programs.Finder{Dirs: programs.SearchPath(), DataDir: d.cfg.DataDir, Visible: func(path string) bool {
		return strings.HasPrefix(path, "/usr/") || strings.HasPrefix(path, "/bin/") || d.cfg.Sandbox.shows(path)
	}}
	find := func(name string) (programs.Program, error) {
		p, err := hostprobe.Run(ctx, func(ctx context.Context) (programs.Program, error) { return finder.Find(ctx, name) })
		// A runner must start on a full disk, because only then can it free space.
		diskFull := errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
		if hostprobe.Inconclusive(err) && !diskFull {
			return p, fmt.Errorf("find %s: %w", name, err)
		}
		if err != nil {
			d.deps.Logger.Warn("package manager is unusable; add its installation to sandbox.read_only", "name", name, "err", err)
		}
		return p, nil
	}
	visibleInPath := func(name string) bool {
		path, err := exec.LookPath(name)
		return err == nil && finder.Sees(path)
	}
	e := d.cfg.Environments
	uv.Host, conda.Host = e.UV, e.Conda
	if e.UV == "" {
		uv, err = find("uv")
		if err != nil {
			return uv, conda, err
		}
	}
	// The conda manager chooses among the visible tools itself.
	if e.Conda == "" && e.Rattler == "" && !slices.ContainsFunc([]string{"micromamba", "mamba", "conda"}, visibleInPath) {
		conda, err = find("micromamba")
	}
	return uv, conda, err
}

package runnerd

import (
	"context"
	"os/exec"
	"slices"
	"strings"

	"skerry.internal/runnerd/internal/programs"
)

// packageTools returns uv and the conda program, as configured or as found on the host.
func (d *Daemon) packageTools(ctx context.Context) (uv, conda programs.Program) {
	finder := programs.Finder{Dirs: programs.SearchPath(), DataDir: d.cfg.DataDir, Visible: func(path string) bool {
		return strings.HasPrefix(path, "/usr/") || strings.HasPrefix(path, "/bin/") || d.cfg.Sandbox.shows(path)
	}}
	find := func(name string) programs.Program {
		p, err := finder.Find(ctx, name)
		if err != nil {
			d.deps.Logger.Warn("package manager is unusable; add its installation to sandbox.read_only", "name", name, "err", err)
		}
		return p
	}
	visibleInPath := func(name string) bool {
		path, err := exec.LookPath(name)
		return err == nil && finder.Sees(path)
	}
	e := d.cfg.Environments
	uv.Host, conda.Host = e.UV, e.Conda
	if e.UV == "" {
		uv = find("uv")
	}
	// The conda manager chooses among the visible tools itself.
	if e.Conda == "" && e.Rattler == "" && !slices.ContainsFunc([]string{"micromamba", "mamba", "conda"}, visibleInPath) {
		conda = find("micromamba")
	}
	return uv, conda
}

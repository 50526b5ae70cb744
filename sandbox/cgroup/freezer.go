package cgroup

import (
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor"
)

// WithFreezer returns dirs with a version 2 cgroup that can pause the sandbox id, if the host
// allows one. The freezer is no controller, so a host with version 1 controllers can have it too.
func (l Layout) WithFreezer(dirs []supervisor.CgroupDir, id string) []supervisor.CgroupDir {
	if i := slices.IndexFunc(dirs, func(d supervisor.CgroupDir) bool { return d.V2 }); i >= 0 {
		dirs = slices.Clone(dirs)
		dirs[i].Freezer = true
		return dirs
	}
	// Moving a process needs the right to write where it comes from.
	if l.unified == "" || unix.Access(filepath.Join(l.unified, "cgroup.procs"), unix.W_OK) != nil {
		return dirs
	}
	parent := filepath.Join(l.unified, groupDir)
	_ = os.Mkdir(parent, 0o755) // the next check decides
	if kind, _ := os.ReadFile(filepath.Join(parent, "cgroup.type")); string(kind) != "domain\n" || unix.Access(parent, unix.W_OK) != nil {
		return dirs
	}
	return append(slices.Clip(dirs), supervisor.CgroupDir{Path: filepath.Join(parent, id), V2: true, Freezer: true})
}

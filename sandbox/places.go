package sandbox

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
)

// places is the root directory that sandboxes get, and what it has beside the
// usual.
type places struct {
	mu          sync.Mutex
	rootfs      string
	dirs, files []string // sorted
}

func (p *places) root() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.rootfs
}

// MakePlaces sees to it that sandboxes made from now on have a place for each of
// these, which Policy.ReadOnly is to show. What a driver needs can come while the
// daemon runs. Sandboxes that are there keep their root directory.
func (h *Host) MakePlaces(binds []Bind) error {
	h.places.mu.Lock()
	defer h.places.mu.Unlock()
	dirs, files := slices.Clone(h.places.dirs), slices.Clone(h.places.files)
	for _, b := range binds {
		if slices.ContainsFunc(h.system.Dirs, func(dir string) bool { return strings.HasPrefix(b.Target, dir+"/") }) {
			if _, err := os.Stat(b.Target); err != nil {
				return &PolicyError{"ReadOnly", fmt.Sprintf("sandboxes show the directory of %s as the host has it: make a place there (%v)", b.Target, err), nil}
			}
			continue
		}
		if _, err := os.Lstat(filepath.Join(h.places.rootfs, mountTarget(b.Target))); err == nil {
			continue
		}
		info, err := os.Stat(b.Source)
		if err != nil {
			return &PolicyError{"ReadOnly", err.Error(), nil}
		}
		if info.IsDir() {
			dirs = append(dirs, b.Target)
		} else {
			files = append(files, b.Target)
		}
	}
	if len(dirs) == len(h.places.dirs) && len(files) == len(h.places.files) {
		return nil
	}
	slices.Sort(dirs)
	slices.Sort(files)
	rootfs, err := buildRootfs(h.config.hostRoot, h.config.StateDir, h.system, slices.Concat(h.config.MountPoints, dirs), files)
	if err != nil {
		return err
	}
	h.places.rootfs, h.places.dirs, h.places.files = rootfs, dirs, files
	return nil
}

// mountTarget resolves the sandbox's links /var/tmp and /var/run in a target. While
// the sandbox is built, they would lead out of its root directory.
func mountTarget(path string) string {
	if strings.HasPrefix(path, "/var/tmp/") || strings.HasPrefix(path, "/var/run/") {
		return strings.TrimPrefix(path, "/var")
	}
	return path
}

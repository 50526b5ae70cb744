package sandbox

import (
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// ownDevices are what the /dev of every sandbox has already.
var ownDevices = []string{"console", "core", "fd", "full", "null", "ptmx", "pts", "random", "shm", "stderr", "stdin", "stdout", "tty", "urandom", "zero"}

func (p Policy) validateDevices() error {
	seen := map[string]bool{}
	for _, d := range p.Devices {
		if !filepath.IsAbs(d.Source) || filepath.Clean(d.Source) != d.Source {
			return &PolicyError{"Devices", fmt.Sprintf("%q is not a clean absolute path", d.Source), nil}
		}
		name, ok := strings.CutPrefix(d.Target, "/dev/")
		first, _, _ := strings.Cut(name, "/")
		if !ok || path.Clean(d.Target) != d.Target || slices.Contains(ownDevices, first) || seen[d.Target] {
			return &PolicyError{"Devices", fmt.Sprintf("%q is not a free place below /dev", d.Target), nil}
		}
		seen[d.Target] = true
	}
	if slices.Contains(p.DeviceGroups, 0) {
		return &PolicyError{"DeviceGroups", "a device that only the host's group 0 may open can't be given to a sandbox: give it a group of its own", ErrRootInSandbox}
	}
	return nil
}

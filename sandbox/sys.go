package sandbox

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"skerry.internal/sandbox/internal/sysfs"
)

const sysDir = "/sys"

// sysBinds returns the mounts that add a policy's CPUs, limits and devices to the
// shared topology in the root directory. The default policy needs none.
func (h *Host) sysBinds(p Policy) ([]Bind, error) {
	var binds []Bind
	var failure error
	mount := func(tree sysfs.Tree, names ...string) {
		dir, err := tree.Store(h.sysStore)
		failure = errors.Join(failure, err)
		for _, name := range names {
			binds = append(binds, Bind{Source: filepath.Join(dir, name), Target: filepath.Join(sysDir, name)})
		}
	}
	if h.Image(p) != "" {
		binds = append(binds, Bind{Source: filepath.Join(p.Rootfs, sysDir), Target: sysDir})
	}
	if len(p.CPUSet) > 0 {
		mount(sysfs.Online(p.CPUSet), sysfs.OnlineFile)
	}
	if l := p.Limits; l.MemoryBytes > 0 || l.CPUs > 0 {
		mount(sysfs.Limits(l.MemoryBytes, int64(l.CPUs*cpuPeriod), cpuPeriod), sysfs.CgroupDir)
	}
	hostSys := os.DirFS(filepath.Join(h.config.hostRoot, sysDir))
	if len(p.Devices) > 0 { // read for each sandbox, because nvidia_uvm is loaded on first use
		mount(sysfs.Modules(hostSys), sysfs.ModuleDir)
	}
	if tree, names := sysfs.PCI(hostSys, p.PCIDevices); len(names) > 0 {
		mount(tree, names...)
	}
	if failure != nil {
		return nil, fmt.Errorf("build the sandbox's /sys: %w", failure)
	}
	return binds, nil
}

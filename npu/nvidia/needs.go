package nvidia

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/npu"
)

const (
	controlNode = "nvidiactl"
	memoryNode  = "nvidia-uvm"
	toolsNode   = "nvidia-uvm-tools" // for profilers
)

// Needs implements npu.Driver. The nodes keep their names: the vendor's libraries
// find them by the numbers in /proc.
func (d *Driver) Needs(devices []npu.Device) (npu.Needs, error) {
	needs := npu.Needs{Mounts: d.mounts(), Env: map[string]string{"CUDA_DEVICE_ORDER": "PCI_BUS_ID", "CUDA_VISIBLE_DEVICES": visible(devices)},
		Paths: map[string][]string{}, PCIDevices: npu.PCIAddresses(devices)}
	if len(d.cfg.Libraries) > 0 {
		needs.Paths["LD_LIBRARY_PATH"] = slices.Clone(d.cfg.Libraries)
	}
	if len(devices) == 0 {
		return needs, nil
	}
	var names []string
	for i, dev := range devices {
		if dev.Kind != d.Name() || i > 0 && dev.Logic <= devices[i-1].Logic {
			return npu.Needs{}, npu.Faultf(npu.ReasonToolFailed, "device %s does not follow in ascending order", dev.ID)
		}
		names = append(names, filepath.Base(dev.Node))
		needs.Visible = append(needs.Visible, dev.ID)
	}
	names = append(names, controlNode, memoryNode)
	if exists(filepath.Join(d.cfg.Dev, toolsNode)) {
		names = append(names, toolsNode)
	}
	for _, name := range names {
		host := filepath.Join(d.cfg.Dev, name)
		gid, fault := nodeGroup(host)
		if fault != nil {
			return npu.Needs{}, fault
		}
		needs.Nodes = append(needs.Nodes, npu.Node{Host: host, Sandbox: "/dev/" + name})
		if gid != 0 && !slices.Contains(needs.Groups, gid) {
			needs.Groups = append(needs.Groups, gid)
		}
	}
	needs.InImage = d.inImage(needs)
	return needs, nil
}

// visible orders the GPUs for CUDA, which would else number them by bus address:
// its device i is to be the i-th of these.
func visible(devices []npu.Device) string {
	byBus := slices.Clone(devices)
	slices.SortFunc(byBus, func(a, b npu.Device) int { return cmp.Compare(a.Bus, b.Bus) })
	out := make([]string, len(devices))
	for i, dev := range devices {
		out[i] = strconv.Itoa(slices.IndexFunc(byBus, func(o npu.Device) bool { return o.ID == dev.ID }))
	}
	return strings.Join(out, ",")
}

// nodeGroup is the group that may open a device node; 0: everybody may.
func nodeGroup(path string) (int, *npu.Fault) {
	var st unix.Stat_t
	if err := unix.Stat(path, &st); err != nil {
		hint := ""
		if filepath.Base(path) == memoryNode {
			hint = "; nvidia-modprobe -u makes it, and nvidia-persistenced at each start of the host"
		}
		return 0, npu.Faultf(npu.ReasonNoNode, "%v%s", &os.PathError{Op: "stat", Path: path, Err: err}, hint)
	}
	switch {
	case st.Mode&unix.S_IFMT != unix.S_IFCHR:
		return 0, npu.Faultf(npu.ReasonNoNode, "%s is not a character device", path)
	case st.Mode&0o006 == 0o006:
		return 0, nil
	case st.Gid == 0 || st.Mode&0o060 != 0o060:
		return 0, npu.Faultf(npu.ReasonNotPermitted, "%s can be opened only by root; set NVreg_DeviceFileMode and NVreg_DeviceFileGID of the nvidia module", path)
	}
	return int(st.Gid), nil
}

// mounts are the tool, and the libraries that are not where all sandboxes see
// them.
func (d *Driver) mounts() []npu.Mount {
	var out []npu.Mount
	for _, path := range slices.Concat([]string{d.cfg.SMI}, d.cfg.Libraries, d.cfg.Mounts) {
		mount := npu.Mount{Host: path, Sandbox: path}
		if exists(path) && !slices.Contains(out, mount) {
			out = append(out, mount)
		}
	}
	return out
}

func (d *Driver) libraries() []string {
	if len(d.cfg.Libraries) == 0 {
		return nil
	}
	return []string{"LD_LIBRARY_PATH=" + strings.Join(d.cfg.Libraries, ":")}
}

// Probe implements npu.Driver: the tool sees the GPU from inside.
func (d *Driver) Probe(dev npu.Device) npu.Probe {
	return npu.Probe{Argv: []string{d.cfg.SMI, "-q", "-x", "-i", dev.Bus}, Timeout: d.cfg.Timeout + 5*time.Second, Judge: func(code int, stdout []byte) *npu.Fault {
		return judge(dev, code, string(stdout))
	}}
}

func judge(dev npu.Device, code int, out string) *npu.Fault {
	if code < 0 {
		return npu.Faultf(npu.ReasonTimeout, "nvidia-smi did not end in the probe's sandbox")
	}
	if f := faultOf(code, out); f != nil {
		return f
	}
	for _, g := range parseLog(out).gpus {
		if g.bus() == dev.Bus {
			_, fault := g.health()
			return fault
		}
	}
	return npu.Faultf(npu.ReasonProbe, "nvidia-smi does not see the GPU at %s in a sandbox: %s", dev.Bus, firstLine(out))
}

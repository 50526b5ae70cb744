package ascend

import (
	"bufio"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"skerry.internal/npu"
)

const (
	chipNode    = "davinci"
	managerNode = "davinci_manager"
	hdcNode     = "hisi_hdc"
)

// sharedNodes are management nodes that all sandboxes with a chip have, where the
// host has them: edge parts lack some, and the newest generation has only hisi_hdc
// of the first ones.
var sharedNodes = []string{managerNode, "devmm_svm", hdcNode, "dvpp_cmdlist", "svm0", "uburma/*", "ummu/*"}

// Needs implements npu.Driver. A fresh /dev holds only these chips: a node of a chip
// that another mount namespace holds would fail all of them (-8020).
//
// Nodes keep their names, which dcmi_get_driver_health looks for, while the
// driver numbers the chips from 0. They get no second name: the runtime counts the
// names that it can open and fails if that is not the number of chips.
func (d *Driver) Needs(devices []npu.Device) (npu.Needs, error) {
	driver, err := d.driverNeeds(devices)
	if err != nil {
		return npu.Needs{}, err
	}
	needs := driver
	needs.Env, needs.Paths, needs.Mounts, needs.InImage = maps.Clone(driver.Env), d.paths(), slices.Clone(driver.Mounts), &driver
	if err := d.addToolkit(&needs); err != nil {
		return npu.Needs{}, err
	}
	return needs, nil
}

// driverNeeds are the needs without a toolkit.
func (d *Driver) driverNeeds(devices []npu.Device) (npu.Needs, error) {
	needs := npu.Needs{Env: environment(devices), Paths: d.paths(), Mounts: d.mounts(), PCIDevices: npu.PCIAddresses(devices), Rank: d.rankNeeds(), OwnedByNamespace: true}
	last := npu.LogicID(npu.Unknown)
	for i, dev := range devices {
		if dev.Logic <= last {
			return npu.Needs{}, fmt.Errorf("device %s does not follow in ascending order", dev.ID)
		}
		last = dev.Logic
		name := filepath.Base(dev.Node)
		if d.cfg.RenumberNodes {
			name = chipNode + strconv.Itoa(i)
		}
		if err := needsNode(&needs, dev.Node, "/dev/"+name); err != nil {
			return npu.Needs{}, npu.Faultf(npu.ReasonNoNode, "%v", err)
		}
		needs.Visible = append(needs.Visible, dev.ID)
	}
	err := d.addSharedNodes(&needs)
	return needs, err
}

func (d *Driver) addSharedNodes(needs *npu.Needs) error {
	found := map[string]bool{}
	for _, pattern := range sharedNodes {
		nodes, err := filepath.Glob(filepath.Join(d.cfg.Dev, pattern))
		if err != nil {
			return fmt.Errorf("look for %s: %w", pattern, err)
		}
		for _, node := range nodes {
			name, err := filepath.Rel(d.cfg.Dev, node)
			if err != nil || needsNode(needs, node, "/dev/"+name) != nil {
				continue // not a device: nothing to bind
			}
			found[pattern] = true
		}
	}
	if !found[managerNode] && !found[hdcNode] {
		return npu.Faultf(npu.ReasonNoNode, "%s has neither %s nor %s", d.cfg.Dev, managerNode, hdcNode)
	}
	return nil
}

// needsNode adds a node, and the group that may open it where not everybody may.
func needsNode(needs *npu.Needs, host, sandbox string) error {
	st, err := characterDevice(host)
	if err != nil {
		return err
	}
	needs.Nodes = append(needs.Nodes, npu.Node{Host: host, Sandbox: sandbox})
	if st.Mode&0o006 != 0o006 && st.Mode&0o060 == 0o060 && !slices.Contains(needs.Groups, int(st.Gid)) {
		needs.Groups = append(needs.Groups, int(st.Gid))
	}
	return nil
}

// mounts are those of the vendor's runtime that the host has.
func (d *Driver) mounts() []npu.Mount {
	var out []npu.Mount
	seen := map[string]bool{}
	add := func(host, sandbox string) {
		if host == "" || seen[sandbox] {
			return
		}
		if st, err := os.Stat(host); err != nil || st.Mode()&(fs.ModeDevice|fs.ModeNamedPipe|fs.ModeSocket) != 0 {
			return
		}
		seen[sandbox] = true
		out = append(out, npu.Mount{Host: host, Sandbox: sandbox})
	}
	add(d.cfg.Driver, d.cfg.Driver)
	// The management library detects a container by this name. It never reads the file.
	add(filepath.Join(d.cfg.Driver, "version.info"), "/.dockerenv")
	add(d.cfg.SMI, "/.dockerenv") // Ascend's container runtime does not mount version.info
	add(d.cfg.SMI, d.cfg.SMI)
	add("/usr/local/dcmi", "/usr/local/dcmi")
	add("/var/queue_schedule", "/var/queue_schedule")
	add(filepath.Join(d.cfg.Etc, "ascend_install.info"), "/etc/ascend_install.info")
	add(filepath.Join(d.cfg.Etc, "hdcBasic.cfg"), "/etc/hdcBasic.cfg")
	add(filepath.Join(d.cfg.Etc, "hccl_rootinfo.json"), "/etc/hccl_rootinfo.json")
	for _, path := range append(d.baseList(), d.cfg.Mounts...) {
		if !strings.HasPrefix(path, d.cfg.Driver+"/") {
			add(path, path)
		}
	}
	return out
}

// baseList is the vendor's own list of mounts, one path a line. Whole trees of
// the system, and /dev, which sandboxes have of their own, are passed over.
func (d *Driver) baseList() []string {
	f, err := os.Open(filepath.Join(d.cfg.Etc, "ascend-docker-runtime.d", "base.list"))
	if err != nil {
		return nil
	}
	defer f.Close()
	var out []string
	for lines := bufio.NewScanner(f); lines.Scan() && len(out) < 256; {
		path := strings.TrimSpace(lines.Text())
		if !filepath.IsAbs(path) || path != filepath.Clean(path) || strings.Count(path, "/") < 2 {
			continue
		}
		if first, _, _ := strings.Cut(path[1:], "/"); first == "dev" || first == "proc" || first == "sys" || first == "home" || first == "root" {
			continue
		}
		out = append(out, path)
	}
	return out
}

// paths are the variables that hold lists. libc_sec.so stands only in
// driver/lib64/common.
func (d *Driver) paths() map[string][]string {
	return map[string][]string{"LD_LIBRARY_PATH": driverLibraries(d.cfg.Driver), "PATH": {filepath.Dir(d.cfg.SMI)}}
}

func driverLibraries(driver string) []string {
	return []string{driver + "/lib64", driver + "/lib64/common", driver + "/lib64/driver"}
}

// environment has two lists with one entry for each chip. The runtime counts the chips from 0.
// Frameworks pass an entry of npu.AscendDevices to `npu-smi -i`.
func environment(devices []npu.Device) map[string]string {
	var forRuntime, forTool []string
	for i, dev := range devices {
		forRuntime = append(forRuntime, strconv.Itoa(i))
		forTool = append(forTool, strconv.Itoa(toolNumber(dev, i)))
	}
	return map[string]string{"ASCEND_RT_VISIBLE_DEVICES": strings.Join(forRuntime, ","), npu.AscendDevices: strings.Join(forTool, ",")}
}

// toolNumber returns the number that npu-smi shows for the ith chip of a sandbox. That is its NPU ID,
// except for a die of an A3: the vendor's device plugin lists the Phy-ID, and frameworks halve it.
func toolNumber(dev npu.Device, i int) int {
	switch {
	case namedByLogic(dev):
		return i
	case isDie(dev), dev.Card == npu.Unknown:
		return nodeNumber(dev)
	}
	return int(dev.Card)
}

package sysfs

import (
	"fmt"
	"io/fs"
	"math"
	"os"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Mount points of Topology for what differs between sandboxes.
const (
	OnlineFile  = "devices/system/cpu/online"
	CgroupDir   = "fs/cgroup"
	ModuleDir   = "module"
	pciBusDir   = "bus/pci/devices"
	busClassDir = "class/pci_bus"
)

// topology lists attributes by directory. It must name no identifier, such as
// topology/ppin, and no counter.
var topology = map[string]string{
	"cpu":                             "online possible present kernel_max smt/active",
	"cpu/cpu[0-9]*":                   "cpu_capacity node[0-9]* regs/identification/midr_el1 cpufreq/cpuinfo_max_freq cpufreq/cpuinfo_min_freq",
	"cpu/cpu[0-9]*/topology":          "*_id *_cpus *_siblings *_list",
	"cpu/cpu[0-9]*/cache/index[0-9]*": "id level type size coherency_line_size number_of_sets physical_line_partition ways_of_associativity shared_cpu_map shared_cpu_list",
	"memory":                          "block_size_bytes auto_online_blocks", // CUDA reads them
	"node":                            "online possible has_cpu has_memory has_normal_memory",
	"node/node[0-9]*":                 "cpulist cpumap distance meminfo cpu[0-9]*",
}

const pciAttributes = "class vendor device revision subsystem_vendor subsystem_device numa_node local_cpus local_cpulist max_link_speed max_link_width"

var (
	memTotal = regexp.MustCompile(`Node \d+ MemTotal:.*\n`)
	// pciPath starts at the root bus. What precedes it can hold a virtual machine's GUID.
	pciPath = regexp.MustCompile(`/(pci[0-9a-f]+:[0-9a-f]{2})/.*`)
)

// Topology returns the CPUs and NUMA nodes of host, the real /sys, and the mount
// points for the trees below. Attributes that the host lacks are left out.
func Topology(host fs.FS) Tree {
	// An empty OnlineFile, on a host without sysfs, makes the C library look elsewhere.
	t := Tree{OnlineFile: {}, CgroupDir: {Type: fs.ModeDir}, pciBusDir: {Type: fs.ModeDir}}
	t[ModuleDir], t[busClassDir] = Node{Type: fs.ModeDir}, Node{Type: fs.ModeDir}
	t["class/net"] = Node{Type: fs.ModeDir} // without it, MPI over UCX prints errors
	for pattern, attributes := range topology {
		for _, dir := range glob(host, "devices/system/"+pattern) {
			t.copy(host, dir, dir, attributes)
		}
	}
	for name, node := range t {
		if path.Base(name) == "meminfo" { // libnuma needs MemFree, which a copy cannot keep current
			total := memTotal.FindString(node.Text)
			t[name] = Node{Text: total + strings.Replace(total, "MemTotal:", "MemFree: ", 1)}
		}
	}
	for _, link := range glob(host, pciBusDir+"/*") {
		if _, _, root := locate(host, link); root != "" {
			t[root] = Node{Type: fs.ModeDir}
		}
	}
	return t
}

func glob(host fs.FS, pattern string) []string {
	names, _ := fs.Glob(host, pattern) // the patterns are well-formed
	return names
}

func (t Tree) copy(host fs.FS, from, to, attributes string) {
	for attribute := range strings.FieldsSeq(attributes) {
		for _, name := range glob(host, from+"/"+attribute) {
			shown := to + strings.TrimPrefix(name, from)
			if text, err := fs.ReadFile(host, name); err == nil {
				t[shown] = Node{Text: string(text)}
			} else if target, err := fs.ReadLink(host, name); err == nil {
				t[shown] = Node{Type: fs.ModeSymlink, Text: target}
			}
		}
	}
}

// locate returns a device's directory on the host and in a sandbox, and that of its
// root bus in a sandbox. They are empty if the host has no such device.
func locate(host fs.FS, link string) (from, to, root string) {
	target, _ := fs.ReadLink(host, link)
	from = path.Join(pciBusDir, target)
	m := pciPath.FindStringSubmatch(from)
	if m == nil {
		return "", "", ""
	}
	return from, "devices" + m[0], "devices/" + m[1]
}

// PCI returns the devices at the addresses and the bridges above them, with the
// directories to mount. It skips addresses that the host does not have.
func PCI(host fs.FS, addresses []string) (t Tree, mounts []string) {
	t = Tree{}
	for _, address := range addresses {
		from, to, root := locate(host, pciBusDir+"/"+strings.ToLower(address))
		for ; to != root; from, to = path.Dir(from), path.Dir(to) {
			t.copy(host, from, to, pciAttributes)
			t[to] = Node{Type: fs.ModeDir}
			t[pciBusDir+"/"+path.Base(to)] = Node{Type: fs.ModeSymlink, Text: "../../../" + to}
			t.addBus(to)
			mounts = append(mounts, pciBusDir, busClassDir, root)
		}
	}
	slices.Sort(mounts)
	return t, slices.Compact(mounts)
}

// addBus adds the bus of the device in dir. NCCL finds a GPU by the path
// class/pci_bus/BUS/../../ADDRESS, and fails without it.
func (t Tree) addBus(dir string) {
	address := path.Base(dir)
	bus := address[:max(strings.LastIndex(address, ":"), 0)]
	if bus == "" {
		return
	}
	target := path.Join(path.Dir(dir), "pci_bus", bus)
	t[target] = Node{Type: fs.ModeDir}
	t[busClassDir+"/"+bus] = Node{Type: fs.ModeSymlink, Text: "../../" + target}
}

// Modules returns a ModuleDir with the state of NVIDIA's kernel modules. Its libraries
// treat a module without initstate as not loaded, and only root may load one.
func Modules(host fs.FS) Tree {
	t := Tree{ModuleDir: {Type: fs.ModeDir}}
	for _, dir := range glob(host, ModuleDir+"/nvidia*") {
		t.copy(host, dir, dir, "initstate version")
	}
	return t
}

// Online returns an OnlineFile that lists the CPUs. The C library counts them from
// this file, not from the affinity.
func Online(cpus []int) Tree {
	var list []string
	for _, cpu := range slices.Sorted(slices.Values(cpus)) {
		list = append(list, strconv.Itoa(cpu))
	}
	return Tree{OnlineFile: {Text: strings.Join(list, ",") + "\n"}}
}

// Limits returns a CgroupDir that states the limits under the names of cgroup v1
// and v2, whichever way the host enforces them. Zero means no limit. The usage is always
// zero. Without its files, Ray subtracts the host's usage from the sandbox's limit.
func Limits(memoryBytes, cpuQuota, cpuPeriod int64) Tree {
	t := Tree{CgroupDir: {Type: fs.ModeDir}}
	set := func(name string, values ...any) { t[CgroupDir+"/"+name] = Node{Text: fmt.Sprintln(values...)} }
	if memoryBytes > 0 {
		set("memory.max", memoryBytes)
		set("memory/memory.limit_in_bytes", memoryBytes)
		// Node ignores the limit unless it finds the soft one too. These values mean that there is none.
		set("memory.high", "max")
		set("memory/memory.soft_limit_in_bytes", int64(math.MaxInt64)&^int64(os.Getpagesize()-1))
		set("memory.current", 0)
		set("memory.stat", "anon 0\nfile 0\ninactive_file 0\nactive_file 0")
		set("memory/memory.usage_in_bytes", 0)
		set("memory/memory.stat", "total_rss 0\ntotal_cache 0\ntotal_inactive_file 0\ntotal_active_file 0\nhierarchical_memory_limit", memoryBytes)
	}
	if cpuQuota > 0 {
		set("cpu.max", cpuQuota, cpuPeriod)
		set("cpu/cpu.cfs_quota_us", cpuQuota)
		set("cpu/cpu.cfs_period_us", cpuPeriod)
	}
	return t
}

package ascend

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/npu"
	"skerry.internal/npu/tool"
)

// Config says where the host has what. Zero values are the vendor's places.
type Config struct {
	// Dev is the directory of the device nodes; /dev.
	Dev string
	// SMI is the tool; /usr/local/bin/npu-smi, or /usr/local/sbin/npu-smi.
	SMI string
	// Driver is the driver's directory; /usr/local/Ascend/driver. Sandboxes see it, as
	// the tool and all else, where the host has it: there /etc/ascend_install.info
	// sends the vendor's libraries.
	Driver string
	// Toolkit is CANN's directory, which sandboxes see at the same place;
	// /usr/local/Ascend/ascend-toolkit/latest.
	Toolkit string
	// Etc is where ascend_install.info, hccl_rootinfo.json and
	// ascend-docker-runtime.d stand; /etc.
	Etc string
	// Mounts are further paths that sandboxes see read-only, as on the host.
	Mounts []string
	// Timeout bounds one run of the tool, which can take more than 3 s; 15 s.
	Timeout time.Duration
	// SetEnv are the scripts that set the toolkit's variables; the set_env.sh of
	// Toolkit and of NNAL/ATB beside it.
	SetEnv []string
	// DataDir is never mounted on behalf of a script, in whole or in part.
	DataDir string
	// RenumberNodes names a sandbox's nodes from 0 instead of as on the host.
	RenumberNodes bool
	// Topology replaces the detected rules.
	Topology *npu.Topology
	// Isolation, if set, keeps Scan from opening chips in this process's mount namespace.
	Isolation *Isolation
	// Bwrap, if set, is the bubblewrap that hides the chips from the SetEnv scripts.
	Bwrap string
	// Codes replaces the built-in actions of fault codes.
	Codes npu.FaultTable
}

// Driver is an npu.Driver of Ascend chips.
type Driver struct {
	cfg     Config
	stuck   tool.Stuck
	toolkit atomic.Pointer[captured]
	// usable reports whether this process may open a node, without opening it.
	usable func(node string) bool

	// version is npu-smi's, for isolated scans.
	version  atomic.Pointer[string]
	scanning sync.Mutex
	// offered are the chips that an isolated scan must not open again.
	offered map[npu.DeviceID]npu.Device

	mu sync.Mutex
	// numbers are what `npu-smi info -m` told last of each chip.
	numbers map[place]numbered
	// codes are those that each chip reported last. turn selects the healthy chip whose codes a scan reads.
	codes map[npu.DeviceID][]string
	turn  int
}

// numbered are a chip's numbers, and the bus address that it had then.
type numbered struct {
	ids
	bus string
}

// New makes a driver; it does not look at the host.
func New(cfg Config) *Driver {
	cfg.Dev = cmp.Or(cfg.Dev, "/dev")
	cfg.Driver = cmp.Or(cfg.Driver, "/usr/local/Ascend/driver")
	cfg.Toolkit = cmp.Or(cfg.Toolkit, installed("/usr/local/Ascend/ascend-toolkit/latest", "/usr/local/Ascend/cann"))
	cfg.Etc = cmp.Or(cfg.Etc, "/etc")
	cfg.SMI = cmp.Or(cfg.SMI, installed("/usr/local/bin/npu-smi", "/usr/local/sbin/npu-smi"))
	cfg.Timeout = cmp.Or(cfg.Timeout, 15*time.Second)
	return &Driver{cfg: cfg, numbers: map[place]numbered{}, codes: map[npu.DeviceID][]string{}, offered: map[npu.DeviceID]npu.Device{}, usable: func(node string) bool {
		return unix.Access(node, unix.R_OK|unix.W_OK) == nil // consults the device cgroup too
	}}
}

// Present says whether the host looks as if it had Ascend chips: the tool, or the
// driver's manager node.
func (d *Driver) Present() bool {
	return exists(d.cfg.SMI) || exists(filepath.Join(d.cfg.Dev, managerNode))
}

// Name implements npu.Driver.
func (d *Driver) Name() string { return "ascend" }

// Scan implements npu.Driver.
func (d *Driver) Scan(ctx context.Context) (npu.Scan, error) {
	if d.cfg.Isolation != nil {
		return d.scanIsolated(ctx)
	}
	scan, fault := d.scanHost(ctx)
	scan.Devices = append(scan.Devices, d.loneDies(scan.Devices, fault)...)
	if len(scan.Devices) == 0 && fault != nil {
		return npu.Scan{}, fault
	}
	scan.At, scan.Live, scan.Partial = time.Now(), true, len(scan.Devices) < len(d.nodeNumbers())
	d.setTopology(scan.Devices)
	npu.Sort(scan.Devices)
	d.addCodes(ctx, scan.Devices, d.nextInTurn(scan.Devices))
	if fault := d.captureToolkit(ctx); fault != nil {
		scan.Unreadable = append(scan.Unreadable, fault.Detail)
	}
	return scan, nil
}

// scanHost returns the chips that npu-smi lists.
func (d *Driver) scanHost(ctx context.Context) (npu.Scan, *npu.Fault) {
	table, fault := d.info(ctx)
	if fault != nil {
		return npu.Scan{}, fault
	}
	scan := npu.Scan{Unreadable: table.unreadable, Versions: map[string]string{"npu-smi": table.version}}
	if dies := d.diesUnderCgroup(table.chips); dies != nil {
		scan.Devices = dies
		return scan, nil
	}
	mapping, unreadable := map[place]ids{}, []string(nil)
	if out, fault := d.smi(ctx, "info", "-m"); fault != nil {
		unreadable = []string{"npu-smi info -m: " + fault.Error()}
	} else {
		mapping, unreadable = parseMapping(out)
	}
	scan.Unreadable = append(scan.Unreadable, unreadable...)
	d.remember(table.chips, mapping)
	scan.Devices = d.devices(table.chips, mapping)
	return scan, nil
}

func (d *Driver) info(ctx context.Context) (info, *npu.Fault) {
	out, fault := d.smi(ctx, "info")
	if fault != nil {
		return info{}, fault
	}
	table := parseInfo(out)
	if len(table.chips) == 0 && len(table.unreadable) == 0 {
		return table, npu.Faultf(npu.ReasonToolFailed, "npu-smi info shows no chip%s", said(out))
	}
	return table, nil
}

// remember gives the chips that the mapping lacks the numbers that they had: the
// tool fails now and then, and a chip keeps its name. Another chip in its place has
// another bus address, or fails its probe, which compares them.
func (d *Driver) remember(chips []chip, mapping map[place]ids) {
	d.mu.Lock()
	defer d.mu.Unlock()
	taken := map[npu.LogicID]bool{}
	for _, m := range mapping {
		taken[m.logic] = true
	}
	for _, c := range chips {
		at := place{c.card, c.chip}
		m, told := mapping[at]
		old := d.numbers[at]
		switch {
		case c.bus == "":
		case told && m.logic != npu.Unknown:
			d.numbers[at] = numbered{m, c.bus}
		case !told && old.bus == c.bus && !taken[old.logic]:
			mapping[at], taken[old.logic] = old.ids, true
		}
	}
}

// devices joins both outputs, and adds the chips that only the mapping has, whose
// rows in the table could not be read.
func (d *Driver) devices(chips []chip, mapping map[place]ids) []npu.Device {
	var out []npu.Device
	seen := map[place]bool{}
	for _, c := range chips {
		at := place{c.card, c.chip}
		if seen[at] {
			continue
		}
		seen[at] = true
		if m, ok := mapping[at]; ok {
			if m.logic != npu.Unknown {
				c.logic = m.logic
			}
			if m.physical != npu.Unknown {
				c.physical = m.physical
			}
		}
		out = append(out, d.device(c))
	}
	for at, m := range mapping {
		if !seen[at] {
			out = append(out, npu.Device{Kind: d.Name(), Model: m.name, Card: at.card, Chip: at.chip, Logic: m.logic,
				Physical: m.physical, Health: npu.HealthUnknown})
		}
	}
	nodes := d.nodeNumbers()
	numberByCards(out, nodes)
	d.undoRenumbering(out, nodes)
	numberByNodes(out, nodes)
	inferPhysical(out, nodes)
	d.setTopology(out)
	disownTwins(out)
	for i := range out {
		d.locate(&out[i])
	}
	return out
}

func (d *Driver) device(c chip) npu.Device {
	return npu.Device{Kind: d.Name(), Model: c.name, Card: c.card, Chip: c.chip, Logic: c.logic, Physical: c.physical,
		Bus: c.bus, Memory: c.memory, IdleMemory: c.idleMemory(), Health: c.health, Readings: c.readings}
}

// numberByCards serves the 950, whose tool prints the logic id as the NPU ID (query_mapping_info in npu_info.c).
func numberByCards(devices []npu.Device, nodes []int) {
	for _, dev := range devices {
		if !namedByLogic(dev) || dev.Logic != npu.Unknown || !slices.Contains(nodes, int(dev.Card)) {
			return
		}
	}
	for i := range devices {
		devices[i].Logic = npu.LogicID(devices[i].Card)
	}
}

// numberByNodes serves other tools that tell no logic ids at all: where the
// physical ids are exactly the numbers of the nodes that there are, they are taken
// for them. The probe of each compares the chip's bus address, so that a wrong
// guess offers nothing.
func numberByNodes(devices []npu.Device, nodes []int) {
	byPhysical := map[npu.PhysicalID]bool{}
	for _, dev := range devices {
		if dev.Logic != npu.Unknown || dev.Physical == npu.Unknown || dev.Bus == "" || byPhysical[dev.Physical] {
			return
		}
		byPhysical[dev.Physical] = true
	}
	if len(nodes) != len(devices) || slices.ContainsFunc(nodes, func(n int) bool { return !byPhysical[npu.PhysicalID(n)] }) {
		return
	}
	for i := range devices {
		devices[i].Logic = npu.LogicID(devices[i].Physical)
	}
}

// disownTwins takes the number from chips that claim the same node.
func disownTwins(devices []npu.Device) {
	claims := map[int]int{}
	for _, dev := range devices {
		claims[nodeNumber(dev)]++
	}
	for i, dev := range devices {
		if claims[nodeNumber(dev)] > 1 {
			devices[i].Logic = npu.Unknown
		}
	}
}

// locate gives a device its id and node, or a fault.
func (d *Driver) locate(dev *npu.Device) {
	if dev.Logic == npu.Unknown {
		dev.ID = npu.DeviceID(fmt.Sprintf("ascend-card%d-chip%d", dev.Card, dev.Chip))
		dev.Fault = npu.Faultf(npu.ReasonNoNumber, "no tool reported which device node is NPU %d chip %d", dev.Card, dev.Chip)
		return
	}
	dev.ID = npu.DeviceID("ascend" + strconv.Itoa(nodeNumber(*dev)))
	dev.Node = d.node(nodeNumber(*dev))
	switch _, err := characterDevice(dev.Node); {
	case err != nil:
		dev.Fault = npu.Faultf(npu.ReasonNoNode, "%v", err)
	case !dev.Health.Usable():
		dev.Fault = unhealthy(dev.Health)
	}
}

// installed returns the first path that exists, or else the first.
func installed(paths ...string) string { return paths[max(0, slices.IndexFunc(paths, exists))] }

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// characterDevice is an error where path is none.
func characterDevice(path string) (st unix.Stat_t, err error) {
	if err := unix.Stat(path, &st); err != nil {
		return st, &os.PathError{Op: "stat", Path: path, Err: err}
	}
	if st.Mode&unix.S_IFMT != unix.S_IFCHR {
		return st, fmt.Errorf("%s is not a character device", path)
	}
	return st, nil
}

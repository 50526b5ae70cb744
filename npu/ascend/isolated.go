package ascend

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"skerry.internal/npu"
)

// Isolation lets a process that the driver would assign chips to scan them anyway.
//
// Each chip is read once, in a sandbox of its own, before it is first offered. From
// then on a lease can start at any time, and a second reader would make it fail. The
// probes around leases keep checking the chip's health, but there are no readings.
type Isolation struct {
	// Probe runs npu-smi in a sandbox.
	Probe npu.Prober
	// Leased returns the devices of current leases, which can predate this process. It may be nil.
	Leased func() []npu.Device
	// Only lists the ids of the chips to read. Empty means all.
	Only []string
}

// Nodes lists the chips by their device nodes, without opening any. Only the ids
// and nodes are known.
func (d *Driver) Nodes() []npu.Device {
	var out []npu.Device
	for rank, n := range d.nodeNumbers() {
		out = append(out, npu.Device{ID: npu.DeviceID("ascend" + strconv.Itoa(n)), Kind: d.Name(), Card: npu.Unknown, Chip: npu.Unknown,
			Logic: npu.LogicID(rank), Physical: npu.PhysicalID(n), Health: npu.HealthUnknown, Node: d.node(n)})
	}
	return out
}

func (d *Driver) scanIsolated(ctx context.Context) (npu.Scan, error) {
	d.scanning.Lock()
	defer d.scanning.Unlock()
	only := d.cfg.Isolation.Only
	scan := npu.Scan{Devices: slices.DeleteFunc(d.Nodes(), func(dev npu.Device) bool {
		return !d.usable(dev.Node) || len(only) > 0 && !slices.Contains(only, string(dev.ID))
	})}
	if len(scan.Devices) == 0 {
		return npu.Scan{}, npu.Faultf(npu.ReasonNoNode, "%s has no %sN that this process may open; check the user's groups, the job's devices and npu.only", d.cfg.Dev, chipNode)
	}
	if fault := d.captureToolkit(ctx); fault != nil {
		scan.Unreadable = append(scan.Unreadable, fault.Detail)
	}
	d.identify(ctx, scan.Devices)
	if err := ctx.Err(); err != nil {
		return npu.Scan{}, npu.Faultf(npu.ReasonTimeout, "%v", err)
	}
	numberChips(scan.Devices)
	d.setTopology(scan.Devices)
	npu.Sort(scan.Devices)
	scan.At, scan.Versions = time.Now(), map[string]string{}
	if version := d.version.Load(); version != nil {
		scan.Versions["npu-smi"] = *version
	}
	return scan, nil
}

// identify completes the entries of Nodes. It opens only chips that were never offered.
func (d *Driver) identify(ctx context.Context, nodes []npu.Device) {
	if leased := d.cfg.Isolation.Leased; leased != nil {
		for _, dev := range leased() {
			if _, known := d.offered[dev.ID]; !known {
				dev.Fault = nil // it was granted, and a probe follows its lease
				d.offered[dev.ID] = dev
			}
		}
	}
	var reading sync.WaitGroup
	for i, node := range nodes {
		if known, ok := d.offered[node.ID]; ok {
			nodes[i] = known
		} else {
			reading.Go(func() { nodes[i] = d.inspect(ctx, node) })
		}
	}
	reading.Wait()
	d.identifyDies(ctx, nodes)
	for _, dev := range nodes {
		if dev.Fault == nil {
			d.offered[dev.ID] = dev
		}
	}
}

// inspect identifies a chip. The probe that follows judges its health.
func (d *Driver) inspect(ctx context.Context, dev npu.Device) npu.Device {
	table, fault := d.listIn(ctx, dev)
	chips := withoutPhantoms(table.chips)
	if fault == nil && len(chips) != 1 {
		fault = npu.Faultf(npu.ReasonProbe, "npu-smi sees %d chips in a sandbox of one", len(chips))
	}
	if dev.Fault = fault; fault != nil {
		return dev
	}
	return identified(dev, chips[0])
}

func identified(dev npu.Device, c chip) npu.Device {
	dev.Model, dev.Card, dev.Chip, dev.Bus, dev.Memory, dev.Health = c.name, c.card, c.chip, c.bus, c.memory, c.health
	dev.IdleMemory, dev.Fault = c.idleMemory(), nil
	if !dev.Health.Usable() { // this entry is kept, and would outlast the fault
		dev.Health = npu.HealthUnknown
	}
	if isDie(dev) {
		dev.Chip = npu.ChipID(dev.Physical % 2)
	}
	if namedByLogic(dev) {
		dev.Logic, dev.Card = npu.LogicID(dev.Physical), npu.CardID(dev.Physical)
		if c.physical != npu.Unknown {
			dev.Physical = c.physical
		}
	}
	return dev
}

// cardInSandbox returns the NPU ID of a chip in a sandbox that has only its card.
func cardInSandbox(dev npu.Device) npu.CardID {
	if namedByLogic(dev) {
		return 0
	}
	return dev.Card
}

// listIn runs `npu-smi info` in a sandbox with chips that are known only by their nodes.
func (d *Driver) listIn(ctx context.Context, nodes ...npu.Device) (info, *npu.Fault) {
	out, fault := d.inSandbox(ctx, nodes, d.cfg.SMI, "info")
	table := parseInfo(out)
	if table.version != "" {
		d.version.Store(&table.version)
	}
	return table, fault
}

// numberChips restores the number of a card's second chip. npu-smi counts the chips
// that it sees, so alone in a sandbox each is chip 0.
func numberChips(devices []npu.Device) {
	for i := 1; i < len(devices); i++ {
		first, second := devices[i-1], &devices[i]
		if first.Chip == 0 && second.Chip == 0 && first.Card == second.Card && first.Bus == second.Bus && !isDie(first) { // a Duo card has one address
			second.Chip = 1
		}
	}
}

// inSandbox runs a tool in a sandbox with the given chips, and returns its output.
func (d *Driver) inSandbox(ctx context.Context, devices []npu.Device, argv ...string) (string, *npu.Fault) {
	q := &sandboxedQuery{Driver: d, devices: devices, argv: argv, printed: make(chan string, 1)}
	if fault := d.cfg.Isolation.Probe(ctx, q, devices[0]); fault != nil {
		return "", fault
	}
	return <-q.printed, nil
}

// sandboxedQuery is the driver for a probe that runs another command.
type sandboxedQuery struct {
	*Driver
	devices []npu.Device
	argv    []string
	printed chan string
}

// Needs shows all of the vendor's PCI devices if a chip's address is not known yet: on
// plug-in cards, npu-smi fails unless it finds that address in /sys.
func (q *sandboxedQuery) Needs([]npu.Device) (npu.Needs, error) {
	needs, err := q.Driver.Needs(q.devices)
	if err != nil || q.devices[0].Bus != "" {
		return needs, err
	}
	const huawei = "0x19e5"
	files, _ := filepath.Glob("/sys/bus/pci/devices/*/vendor")
	for _, file := range files {
		if vendor, _ := os.ReadFile(file); strings.TrimSpace(string(vendor)) == huawei {
			needs.PCIDevices = append(needs.PCIDevices, filepath.Base(filepath.Dir(file)))
		}
	}
	needs.InImage.PCIDevices = needs.PCIDevices
	return needs, nil
}

// Probe records the output.
func (q *sandboxedQuery) Probe(npu.Device) npu.Probe {
	return npu.Probe{Argv: q.argv, Timeout: q.probeTimeout(), Judge: func(code int, stdout []byte) *npu.Fault {
		q.printed <- string(stdout)
		return probeFault(code, string(stdout))
	}}
}

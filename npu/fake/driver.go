package fake

import (
	"context"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"skerry.internal/npu"
)

const (
	model       = "FAKE-910"
	memory      = 64 << 30
	hostNode    = "/dev/null"
	sandboxNode = "/dev/fakenpu"
	version     = "1"
)

// Config of a Driver.
type Config struct {
	// Count of the chips, two a card.
	Count int
	// Dir holds files that script chips, read at each Scan and Probe; "": none. The
	// file chip3 is that of fake3. Its lines, of which blank ones and those with a
	// leading # mean nothing, are:
	//
	//	ok | warning | alarm | critical | unknown   what the health is
	//	fault REASON [detail]                       an npu.Reason, as DEVICE_USED
	//	probe-fails                                 probes of the chip fail
	//	wedged                                      only the probe that uses it fails
	//	code CODE                                   the vendor's code of its fault
	//	process PID [name]                          a process is listed on it
	//	memory PERCENT                              this much of its memory is in use
	//	unreadable                                  its row cannot be read
	//	gone                                        it is not listed
	Dir string
}

// Driver is an npu.Driver of chips that are not there.
type Driver struct{ cfg Config }

// New makes a driver.
func New(cfg Config) *Driver { return &Driver{cfg: cfg} }

// Name implements npu.Driver.
func (d *Driver) Name() string { return "fake" }

// Scan implements npu.Driver. A script that can't be understood is an error of the
// whole scan.
func (d *Driver) Scan(ctx context.Context) (npu.Scan, error) {
	if err := ctx.Err(); err != nil {
		return npu.Scan{}, npu.Faultf(npu.ReasonTimeout, "%v", err)
	}
	if err := d.strays(); err != nil {
		return npu.Scan{}, npu.Faultf(npu.ReasonToolFailed, "%v", err)
	}
	scan := npu.Scan{At: time.Now(), Live: true, Versions: map[string]string{"fake": version}}
	for i := range d.cfg.Count {
		s, err := d.script(i)
		switch {
		case err != nil:
			return npu.Scan{}, npu.Faultf(npu.ReasonToolFailed, "%v", err)
		case s.gone:
		case s.unreadable:
			scan.Unreadable = append(scan.Unreadable, fmt.Sprintf("chip %d: its script says so", i))
		default:
			scan.Devices = append(scan.Devices, d.device(i, s))
		}
	}
	npu.Sort(scan.Devices)
	return scan, nil
}

func (d *Driver) device(i int, s script) npu.Device {
	dev := npu.Device{ID: npu.DeviceID(d.Name() + strconv.Itoa(i)), Kind: d.Name(), Model: model,
		Card: npu.CardID(i / 2), Chip: npu.ChipID(i % 2), Logic: npu.LogicID(i), Physical: npu.PhysicalID(i),
		Bus: fmt.Sprintf("%04x:01:%02x.%x", i/2>>5, i/2&31, i%2), Memory: memory, IdleMemory: memory / 10, Health: s.health, Fault: s.fault, Node: hostNode, Readings: readings(i)}
	if dev.Fault == nil && !dev.Health.Usable() {
		dev.Fault = npu.Faultf(npu.ReasonUnhealthy, "the chip's script reports health %q", dev.Health)
	}
	if dev.Fault != nil {
		dev.Fault.Event = s.code
	}
	if dev.Readings.Processes = s.processes; s.percent > 0 {
		dev.Readings.MemoryUsed = new(memory * int64(s.percent) / 100)
	}
	return dev
}

// readings differ by chip and never change.
func readings(i int) npu.Readings {
	busy := float64(i * 37 % 101)
	power, temperature := 90+2.5*busy, 35+busy/4
	used := int64(3<<30) + int64(busy)<<20
	return npu.Readings{Utilization: &busy, MemoryUsed: &used, Power: &power, Temperature: &temperature}
}

// Needs implements npu.Driver.
func (d *Driver) Needs(devices []npu.Device) (npu.Needs, error) {
	needs := npu.Needs{}
	last := npu.LogicID(npu.Unknown)
	visible := make([]string, len(devices))
	for i, dev := range devices {
		if dev.Kind != d.Name() || dev.Logic <= last {
			return npu.Needs{}, fmt.Errorf("device %s is not a %s chip that follows in ascending order", dev.ID, d.Name())
		}
		last = dev.Logic
		visible[i] = strconv.Itoa(i)
		needs.Nodes = append(needs.Nodes, npu.Node{Host: hostNode, Sandbox: sandboxNode + visible[i]})
		needs.Visible = append(needs.Visible, dev.ID)
	}
	needs.Env = map[string]string{"FAKE_VISIBLE_DEVICES": strings.Join(visible, ",")}
	return needs, nil
}

// Endpoints implements npu.Networked. Chip N has the address 198.18.0.N+1 and the super device id N,
// in SuperPoD 0, on every host.
func (d *Driver) Endpoints(_ context.Context, devices []npu.Device, superPod bool) ([]npu.Endpoint, error) {
	out := make([]npu.Endpoint, len(devices))
	for i, dev := range devices {
		n := int(dev.Physical)
		out[i].Address = fmt.Sprintf("198.18.%d.%d", (n+1)>>8, (n+1)&255)
		if superPod {
			out[i].SuperDevice, out[i].SuperPod = strconv.Itoa(n), "0"
		}
	}
	return out, nil
}

// Probe implements npu.Driver.
func (d *Driver) Probe(dev npu.Device) npu.Probe {
	s, err := d.script(int(dev.Logic))
	test := "test -c " + sandboxNode + "0"
	if s.probeFails {
		test = "exit 1"
	}
	return npu.Probe{Argv: []string{"sh", "-c", test}, Timeout: 10 * time.Second, Judge: func(code int, _ []byte) *npu.Fault {
		switch {
		case err != nil:
			return npu.Faultf(npu.ReasonProbe, "%v", err)
		case code < 0:
			return npu.Faultf(npu.ReasonTimeout, "the probe did not end in its sandbox")
		case code != 0:
			return npu.Faultf(npu.ReasonProbe, "%q ended with %d", test, code)
		}
		return nil
	}}
}

// Exercise implements npu.Exerciser.
func (d *Driver) Exercise(dev npu.Device) npu.Probe {
	probe := d.Probe(dev)
	if s, _ := d.script(int(dev.Logic)); s.wedged {
		probe.Judge = func(int, []byte) *npu.Fault {
			return &npu.Fault{Reason: npu.ReasonUnusable, Event: s.code, Detail: "a test program failed"}
		}
	}
	return probe
}

// strays is an error where a script is that of no chip.
func (d *Driver) strays() error {
	if d.cfg.Dir == "" {
		return nil
	}
	files, err := filepath.Glob(filepath.Join(d.cfg.Dir, scriptPrefix+"*"))
	if err != nil {
		return fmt.Errorf("look for scripts: %w", err)
	}
	for _, f := range files {
		n, err := strconv.Atoi(filepath.Base(f)[len(scriptPrefix):])
		if err != nil || n < 0 || n >= d.cfg.Count {
			return fmt.Errorf("%s: there is no such chip; the last is %s%d", f, scriptPrefix, d.cfg.Count-1)
		}
	}
	return nil
}

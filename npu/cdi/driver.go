package cdi

import (
	"cmp"
	"context"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"time"

	"tags.cncf.io/container-device-interface/pkg/cdi"

	"skerry.internal/npu"
)

// Config says which specs are used, and how. Zero values are the defaults named
// here.
type Config struct {
	// Dirs have the specs; one in a later directory goes before one of the same
	// device in an earlier; /etc/cdi and /var/run/cdi.
	Dirs []string
	// Kinds are those whose devices are offered, as "vendor.com/class"; all but those
	// of OwnDrivers. A device must not be offered by two drivers.
	Kinds []string
	// IgnoreHooks are names of hooks, as "create-symlinks", without which the devices
	// work in sandboxes, too.
	IgnoreHooks []string
	// Timeout bounds a probe; 10 s.
	Timeout time.Duration
	// BusOf returns the PCI address of a host's device node, or "". Specs do not have it. It may be nil.
	BusOf func(node string) string
}

// OwnDrivers are the kinds whose devices packages ascend and nvidia find.
var OwnDrivers = []string{"ascend.com/npu", "huawei.com/npu", "nvidia.com/gpu"}

// Driver is an npu.Driver of devices that specs describe.
type Driver struct{ cfg Config }

// New makes a driver; it does not look at the host.
func New(cfg Config) *Driver {
	if len(cfg.Dirs) == 0 {
		cfg.Dirs = []string{"/etc/cdi", "/var/run/cdi"}
	}
	cfg.Timeout = cmp.Or(cfg.Timeout, 10*time.Second)
	return &Driver{cfg: cfg}
}

// Present says whether the host has devices to offer.
func (d *Driver) Present() bool { return len(d.read().devices) > 0 }

// Name implements npu.Driver.
func (d *Driver) Name() string { return "cdi" }

// Scan implements npu.Driver. Without a spec the host has no devices, which is no
// error.
func (d *Driver) Scan(ctx context.Context) (npu.Scan, error) {
	if err := ctx.Err(); err != nil {
		return npu.Scan{}, npu.Faultf(npu.ReasonTimeout, "%v", err)
	}
	found := d.read()
	scan := npu.Scan{At: time.Now(), Unreadable: found.unreadable, Versions: map[string]string{}}
	for _, id := range slices.Sorted(maps.Keys(found.devices)) {
		spec := found.devices[id]
		dev := npu.Device{ID: id, Kind: spec.GetSpec().Kind, Model: spec.GetSpec().Kind, Card: npu.Unknown, Chip: npu.Unknown,
			Logic: number(spec.Name), Physical: npu.Unknown, Bus: d.bus(spec), Health: npu.HealthOK} // specs tell no health: the probe does
		if _, fault := d.needs(spec); fault != nil {
			dev.Fault = fault
		}
		scan.Devices = append(scan.Devices, dev)
	}
	npu.Sort(scan.Devices)
	return scan, nil
}

func (d *Driver) bus(dev *cdi.Device) string {
	if d.cfg.BusOf == nil {
		return ""
	}
	for node := range nodes(dev) {
		if bus := d.cfg.BusOf(node); bus != "" {
			return bus
		}
	}
	return ""
}

var digits = regexp.MustCompile(`^[A-Za-z_.-]*([0-9]{1,9})$`)

// number is that at the end of names such as 3 and gpu3, for the order.
func number(name string) npu.LogicID {
	if m := digits.FindStringSubmatch(name); m != nil {
		n, _ := strconv.Atoi(m[1])
		return npu.LogicID(n)
	}
	return npu.Unknown
}

// Needs implements npu.Driver. Of no devices it gives the mounts that any of them
// may need.
func (d *Driver) Needs(devices []npu.Device) (npu.Needs, error) {
	found := d.read()
	if len(devices) == 0 {
		return d.mountsOfAll(found), nil
	}
	specs := make([]*cdi.Device, len(devices))
	ids := make([]npu.DeviceID, len(devices))
	for i, dev := range devices {
		if i > 0 && npu.Compare(devices[i-1], dev) >= 0 {
			return npu.Needs{}, npu.Faultf(npu.ReasonToolFailed, "device %s does not follow in ascending order", dev.ID)
		}
		if specs[i] = found.devices[dev.ID]; specs[i] == nil {
			return npu.Needs{}, npu.Faultf(npu.ReasonGone, "no spec has the device %s any more", dev.ID)
		}
		ids[i] = dev.ID
	}
	needs, fault := d.needs(specs...)
	if fault != nil {
		return npu.Needs{}, fault
	}
	needs.Visible = ids
	return needs, nil
}

func (d *Driver) mountsOfAll(found catalogue) npu.Needs {
	var all npu.Needs
	for _, id := range slices.Sorted(maps.Keys(found.devices)) {
		needs, fault := d.needs(found.devices[id])
		if fault != nil {
			continue // it is not offered
		}
		for _, m := range needs.Mounts {
			if !slices.ContainsFunc(all.Mounts, func(o npu.Mount) bool { return o.Sandbox == m.Sandbox }) {
				all.Mounts = append(all.Mounts, m)
			}
		}
	}
	return all
}

// opens opens each device node that it is given, for writing where it may.
const opens = `for n do test -c "$n" && test -r "$n" || exit 1; if test -w "$n"; then : <>"$n" || exit 2; else : <"$n" || exit 2; fi; done`

// Probe implements npu.Driver: the device's nodes can be opened.
func (d *Driver) Probe(dev npu.Device) npu.Probe {
	argv := []string{"sh", "-c", opens, "probe"}
	needs, err := d.Needs([]npu.Device{dev})
	for _, n := range needs.Nodes {
		argv = append(argv, n.Sandbox)
	}
	var read func([]byte) npu.Readings
	if _, chips := vendorOf(needs.Nodes); chips > 0 {
		// It has no readings, but only a chip that can be read gets the test program before its command's verdict.
		read = func([]byte) npu.Readings { return npu.Readings{} }
	}
	return npu.Probe{Argv: argv, Timeout: d.cfg.Timeout, Read: read, Judge: func(code int, stdout []byte) *npu.Fault {
		switch {
		case err != nil:
			return npu.Faultf(npu.ReasonProbe, "%v", err)
		case code < 0:
			return npu.Faultf(npu.ReasonTimeout, "the device's nodes could not be opened within %s", d.cfg.Timeout)
		case code != 0:
			return npu.Faultf(npu.ReasonProbe, "a node of %s can't be opened in a sandbox (%d)", dev.ID, code)
		}
		return nil
	}}
}

// catalogue is what the specs have now.
type catalogue struct {
	devices    map[npu.DeviceID]*cdi.Device
	unreadable []string
}

func (d *Driver) read() catalogue {
	cache, err := cdi.NewCache(cdi.WithAutoRefresh(false), cdi.WithSpecDirs(d.cfg.Dirs...))
	if err != nil {
		return catalogue{unreadable: []string{err.Error()}}
	}
	out := catalogue{devices: map[npu.DeviceID]*cdi.Device{}}
	problems := cache.GetErrors()
	for _, path := range slices.Sorted(maps.Keys(problems)) {
		for _, problem := range problems[path] {
			out.unreadable = append(out.unreadable, npu.Faultf("", "%s: %v", filepath.Base(path), problem).Detail)
		}
	}
	for _, dir := range d.cfg.Dirs {
		if _, err := os.ReadDir(dir); err != nil && !os.IsNotExist(err) {
			out.unreadable = append(out.unreadable, err.Error())
		}
	}
	kinds := map[string][]*cdi.Device{}
	for _, name := range cache.ListDevices() {
		if dev := cache.GetDevice(name); d.offers(dev.GetSpec().Kind) {
			kinds[dev.GetSpec().Kind] = append(kinds[dev.GetSpec().Kind], dev)
		}
	}
	for _, devices := range kinds {
		for _, dev := range pieces(devices) {
			out.devices[npu.DeviceID(dev.GetQualifiedName())] = dev
		}
	}
	return out
}

func (d *Driver) offers(kind string) bool {
	if len(d.cfg.Kinds) > 0 {
		return slices.Contains(d.cfg.Kinds, kind)
	}
	return !slices.Contains(OwnDrivers, kind)
}

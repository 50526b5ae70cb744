package ascend

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"net/netip"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	"skerry.internal/internal/format/textfile"
	"skerry.internal/npu"
)

const hccnConf = "hccn.conf"

func (d *Driver) hccnTool() string { return filepath.Join(d.cfg.Driver, "tools", "hccn_tool") }

// rankNeeds are what of the chips' network configuration the host has.
func (d *Driver) rankNeeds() (needs npu.RankNeeds) {
	if conf, err := filepath.EvalSymlinks(filepath.Join(d.cfg.Etc, hccnConf)); err == nil {
		needs.Mounts = []npu.Mount{{Host: conf, Sandbox: "/etc/" + hccnConf}}
	}
	if exists(d.hccnTool()) {
		needs.Path = []string{filepath.Dir(d.hccnTool())}
	}
	return needs
}

// Endpoints implements npu.Networked.
func (d *Driver) Endpoints(ctx context.Context, devices []npu.Device, superPod bool) ([]npu.Endpoint, error) {
	conf, _ := textfile.Read(filepath.Join(d.cfg.Etc, hccnConf)) // hccn_tool stands in for it
	addresses, err := parseHCCN(string(conf))
	if err != nil {
		return nil, err
	}
	out, errs := make([]npu.Endpoint, len(devices)), make([]error, len(devices))
	var reading sync.WaitGroup
	for _, group := range d.readTogether(devices) {
		reading.Go(func() {
			for _, dev := range group {
				i := slices.IndexFunc(devices, func(other npu.Device) bool { return other.ID == dev.ID })
				out[i].Address = addresses[dev.Physical]
				if out[i].Address == "" {
					text, _ := d.query(ctx, group, d.hccnTool(), "-i", strconv.Itoa(int(dev.Physical)), "-ip", "-g") // it may be for root only
					out[i].Address = parseAddress(fieldOf(text, "ipaddr"))
				}
				if superPod {
					errs[i] = d.readSuperPod(ctx, group, dev, &out[i])
				}
			}
		})
	}
	reading.Wait()
	return out, cmp.Or(errs...)
}

func (d *Driver) readSuperPod(ctx context.Context, group []npu.Device, dev npu.Device, e *npu.Endpoint) error {
	card, chip := dev.Card, dev.Chip
	if d.cfg.Isolation != nil && len(group) == 1 {
		card, chip = cardInSandbox(dev), 0 // see numberChips
	}
	text, fault := d.query(ctx, group, d.cfg.SMI, "info", "-t", "spod-info", "-i", strconv.Itoa(int(card)), "-c", strconv.Itoa(int(chip)))
	switch {
	case fault == nil:
	case isDie(dev) && len(group) == 1 && fault.Code == noBoard:
		return fmt.Errorf("npu-smi cannot read the SuperPoD ids of %s without the other die of its card; request an even number of chips", dev.ID)
	default:
		return fmt.Errorf("npu-smi cannot read the SuperPoD ids of %s (%s)", dev.ID, fault.Reason) // its detail can have host paths
	}
	if e.SuperDevice, e.SuperPod = parseSuperPod(text); e.SuperDevice == "" || e.SuperPod == "" {
		return fmt.Errorf("npu-smi reports no SDID or Super Pod ID for %s", dev.ID)
	}
	return nil
}

// query runs a tool that opens some chips, in their sandbox if the driver is isolated.
func (d *Driver) query(ctx context.Context, group []npu.Device, argv ...string) (string, *npu.Fault) {
	if d.cfg.Isolation == nil {
		return d.run(ctx, argv[0], argv[1:]...)
	}
	return d.inSandbox(ctx, group, argv...)
}

// parseHCCN returns the addresses in hccn.conf. A chip's last line counts.
func parseHCCN(conf string) (map[npu.PhysicalID]string, error) {
	addresses, number := map[npu.PhysicalID]string{}, 0
	for line := range strings.Lines(strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(conf)) {
		number++
		line, _, _ = strings.Cut(line, "#")
		key, value, _ := strings.Cut(line, "=")
		digits, ok := strings.CutPrefix(strings.ToLower(strings.TrimSpace(key)), "address_")
		id, err := strconv.ParseUint(digits, 10, 16)
		if value = strings.Trim(strings.TrimSpace(value), `"'`); !ok || err != nil {
			continue
		}
		if _, err := netip.ParseAddr(value); err != nil && value != "" {
			return nil, fmt.Errorf("line %d of the runner's %s: address_%d is not an IP address", number, hccnConf, id)
		}
		addresses[npu.PhysicalID(id)] = parseAddress(value)
	}
	return addresses, nil
}

// parseAddress returns "" for what no other chip could connect to.
func parseAddress(text string) string {
	address, err := netip.ParseAddr(text)
	if err != nil || address.IsUnspecified() || address.Zone() != "" {
		return ""
	}
	return address.String()
}

// parseSuperPod reads `npu-smi info -t spod-info`. An id that is missing or has all bits set is "".
func parseSuperPod(text string) (device, pod string) {
	id := func(name string) string {
		n, err := strconv.ParseUint(fieldOf(text, name), 10, 32)
		if err != nil || n == math.MaxUint32 {
			return ""
		}
		return strconv.FormatUint(n, 10)
	}
	return id("SDID"), id("Super Pod ID")
}

// fieldOf returns the value of the first line "name : value".
func fieldOf(text, name string) string {
	for line := range strings.Lines(text) {
		if key, value, ok := strings.Cut(line, ":"); ok && strings.EqualFold(strings.TrimSpace(key), name) {
			return strings.TrimSpace(value)
		}
	}
	return ""
}

package ascend

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"skerry.internal/internal/base/lazyre"
	"skerry.internal/npu"
	"skerry.internal/npu/internal/exercise"
)

// idleMemory allows for the 2 to 4 GB that idle cards show. A chip without a bus shares the host's memory.
func (c chip) idleMemory() int64 {
	if c.bus == "" {
		return 0
	}
	return max(5<<30, c.memory/10)
}

// Refresh implements npu.Refresher.
func (d *Driver) Refresh(ctx context.Context, devices []npu.Device) (npu.Scan, error) {
	return d.refresh(ctx, devices, nil)
}

// Diagnose is Refresh, but also reads the codes of chips whose health is OK.
func (d *Driver) Diagnose(ctx context.Context, devices []npu.Device) (npu.Scan, error) {
	return d.refresh(ctx, devices, devices)
}

func (d *Driver) refresh(ctx context.Context, devices, suspects []npu.Device) (npu.Scan, error) {
	if d.cfg.Isolation != nil || slices.ContainsFunc(devices, unread) {
		return d.Scan(ctx)
	}
	table, fault := d.info(ctx)
	if fault != nil {
		return npu.Scan{}, fault
	}
	scan := npu.Scan{At: time.Now(), Live: true, Unreadable: table.unreadable}
	for _, dev := range devices {
		i := slices.IndexFunc(table.chips, func(c chip) bool { return c.card == dev.Card && c.chip == dev.Chip && c.bus == dev.Bus })
		if i < 0 {
			return d.Scan(ctx)
		}
		dev.Health, dev.Readings, dev.Fault = table.chips[i].health, table.chips[i].readings, nil
		if !dev.Health.Usable() {
			dev.Fault = unhealthy(dev.Health)
		}
		scan.Devices = append(scan.Devices, dev)
	}
	d.addCodes(ctx, scan.Devices, suspects)
	return scan, nil
}

// Exercise implements npu.Exerciser.
func (d *Driver) Exercise(npu.Device) npu.Probe {
	return exercise.Probe("libascendcl.so", "check_toolkit")
}

func unhealthy(h npu.Health) *npu.Fault {
	return npu.Faultf(npu.ReasonUnhealthy, "npu-smi reports health %q", h)
}

func healthQuery(card npu.CardID, chip npu.ChipID) []string {
	return []string{"info", "-t", "health", "-i", strconv.Itoa(int(card)), "-c", strconv.Itoa(int(chip))}
}

// nextInTurn returns one of the chips, another for each scan. Reading the codes of all would take a run of the tool for each.
func (d *Driver) nextInTurn(devices []npu.Device) []npu.Device {
	if len(devices) == 0 {
		return nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.turn++
	return []npu.Device{devices[d.turn%len(devices)]}
}

// addCodes decides by their codes about the chips that are not OK, that had codes before, or that are suspects.
func (d *Driver) addCodes(ctx context.Context, devices, suspects []npu.Device) {
	for i, dev := range devices {
		if dev.Health == npu.HealthUnknown || dev.Fault != nil && dev.Fault.Reason != npu.ReasonUnhealthy {
			continue
		}
		d.mu.Lock()
		codes := d.codes[dev.ID]
		d.mu.Unlock()
		suspect := slices.ContainsFunc(suspects, func(s npu.Device) bool { return s.ID == dev.ID })
		if dev.Health == npu.HealthOK && len(codes) == 0 && !suspect {
			continue
		}
		if out, fault := d.smi(ctx, healthQuery(dev.Card, dev.Chip)...); fault == nil {
			codes = parseCodes(out)
		} else if dev.Health == npu.HealthOK || d.decide(dev.Health, codes) == nil {
			codes = nil // only a known fault stands without a new reading
		}
		d.mu.Lock()
		d.codes[dev.ID] = codes
		d.mu.Unlock()
		devices[i].Fault = d.decide(dev.Health, codes)
	}
}

// explain is addCodes in a sandbox, where the chip has the given number.
func (d *Driver) explain(card npu.CardID, number npu.ChipID) *npu.Probe {
	return &npu.Probe{Argv: append([]string{d.cfg.SMI}, healthQuery(card, number)...), Timeout: d.cfg.Timeout, Judge: func(code int, stdout []byte) *npu.Fault {
		out := string(stdout)
		health := parseHealth(fieldOf(out, "Health Status"))
		if code != 0 || health == npu.HealthUnknown {
			return npu.Faultf(npu.ReasonToolFailed, "npu-smi did not report the chip's codes")
		}
		return cmp.Or(d.decide(health, parseCodes(out)), &npu.Fault{Reason: npu.ReasonUnhealthy, Action: npu.ActionIgnore})
	}}
}

var errorCode = lazyre.New(`\b(?:0X)?([0-9A-F]{8})\b`)

// maxCodes is the most that the management library returns for a chip.
const maxCodes = 128

// parseCodes reads the output of `npu-smi info -t health`.
func parseCodes(out string) (codes []string) {
	for _, m := range errorCode().FindAllStringSubmatch(strings.ToUpper(fieldOf(out, "Error Code")), maxCodes) {
		codes = append(codes, m[1])
	}
	return codes
}

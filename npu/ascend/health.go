package ascend

import (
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
	if d.cfg.Isolation != nil {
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
	d.addCodes(ctx, scan.Devices)
	return scan, nil
}

// Exercise implements npu.Exerciser.
func (d *Driver) Exercise(npu.Device) npu.Probe {
	return exercise.Probe("libascendcl.so", "check_toolkit")
}

func unhealthy(h npu.Health) *npu.Fault {
	return npu.Faultf(npu.ReasonUnhealthy, "npu-smi reports health %q", h)
}

func readAlone(stdout []byte) npu.Readings {
	if chips := parseInfo(string(stdout)).chips; len(chips) == 1 {
		return chips[0].readings
	}
	return npu.Readings{}
}

func healthQuery(card npu.CardID, chip npu.ChipID) []string {
	return []string{"info", "-t", "health", "-i", strconv.Itoa(int(card)), "-c", strconv.Itoa(int(chip))}
}

// addCodes asks for the error codes of the unhealthy chips.
func (d *Driver) addCodes(ctx context.Context, devices []npu.Device) {
	for _, dev := range devices {
		if f := dev.Fault; f != nil && f.Reason == npu.ReasonUnhealthy && dev.Health != npu.HealthUnknown {
			out, _ := d.smi(ctx, healthQuery(dev.Card, dev.Chip)...) // the fault stands without a code
			f.Event, f.ByProgram = parseCodes(out)
		}
	}
}

// explain is addCodes in a sandbox, where the only chip has the number 0.
func (d *Driver) explain(dev npu.Device) *npu.Probe {
	return &npu.Probe{Argv: append([]string{d.cfg.SMI}, healthQuery(dev.Card, 0)...), Timeout: d.cfg.Timeout, Judge: func(_ int, stdout []byte) *npu.Fault {
		f := &npu.Fault{Reason: npu.ReasonUnhealthy}
		f.Event, f.ByProgram = parseCodes(string(stdout))
		return f
	}}
}

// programCodes are the bus errors of the AI cores and vector cores. MindCluster only repeats the request
// after them. When broken memory causes one, that has a code of its own.
var programCodes = []string{"80C98009", "80CB8009"}

var errorCode = lazyre.New(`\b(?:0X)?([0-9A-F]{8})\b`)

// parseCodes reads the output of `npu-smi info -t health`.
func parseCodes(out string) (text string, byProgram bool) {
	var codes []string
	for line := range strings.Lines(strings.ToUpper(out)) {
		if name, value, _ := strings.Cut(line, ":"); strings.TrimSpace(name) == "ERROR CODE" {
			for _, m := range errorCode().FindAllStringSubmatch(value, -1) {
				codes = append(codes, m[1])
			}
		}
	}
	other := slices.ContainsFunc(codes, func(code string) bool { return !slices.Contains(programCodes, code) })
	return strings.Join(codes[:min(len(codes), 8)], " "), len(codes) > 0 && !other
}

package ascend

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"skerry.internal/npu"
)

// maxRows bounds what is read of one output: no host has as many chips.
const maxRows = 4096

// chip is what `npu-smi info` tells of one.
type chip struct {
	card     npu.CardID
	chip     npu.ChipID
	logic    npu.LogicID    // column Device
	physical npu.PhysicalID // column Phy-ID
	name     string
	bus      string
	health   npu.Health
	memory   int64
	readings npu.Readings
}

// info is the output of `npu-smi info`.
type info struct {
	version    string
	chips      []chip
	unreadable []string
}

var versionLine = regexp.MustCompile(`npu-smi\s+(\S+)\s+Version:\s*(\S+)`)

// parseInfo reads the tables of `npu-smi info`. Each chip has two rows under two
// header rows; one that can't be read is told in unreadable and costs no other.
func parseInfo(out string) info {
	p := infoParser{}
	for line := range strings.Lines(out) {
		p.line(line)
	}
	p.flush()
	return p.info
}

// infoParser goes through the lines; which table it is in says which of its
// headers is set.
type infoParser struct {
	info
	upper, lower [][]string // the device table's header rows
	process      [][]string // the process table's header row
	rows         [][]string // of the chip that is being read
}

func (p *infoParser) line(line string) {
	if isSeparator(line) {
		p.flush()
		return
	}
	cells, ok := tableRow(line)
	if !ok {
		return // noise of the driver, or blank
	}
	if m := versionLine.FindStringSubmatch(line); m != nil {
		p.version = m[2]
		return
	}
	header := headerRow(cells)
	switch {
	case has(header, "Process id"):
		p.flush()
		p.process = header
	case has(header, "Health") && has(header, "Name"):
		p.upper, p.lower, p.process = header, nil, nil
	case p.upper != nil && p.lower == nil && has(header, "Bus-Id"):
		p.lower = header
	case p.process != nil:
		p.processRow(cells)
	case p.lower != nil:
		if p.rows = append(p.rows, cells); len(p.rows) == 2 {
			p.flush()
		}
	}
}

func has(header [][]string, name string) bool {
	return slices.ContainsFunc(header, func(names []string) bool { return slices.Contains(names, name) })
}

// flush reads the rows that have come of a chip.
func (p *infoParser) flush() {
	rows := p.rows
	p.rows = nil
	if len(rows) == 0 {
		return
	}
	if len(p.chips)+len(p.unreadable) >= maxRows {
		return
	}
	if len(rows) != 2 {
		p.unreadable = append(p.unreadable, fmt.Sprintf("a chip with one row: %s", clip(strings.Join(rows[0], " | "))))
		return
	}
	c, err := readChip(values(p.upper, rows[0]), values(p.lower, rows[1]), has(p.lower, "Chip"))
	if err != nil {
		p.unreadable = append(p.unreadable, fmt.Sprintf("%v: %s / %s", err, clip(strings.Join(rows[0], " | ")), clip(strings.Join(rows[1], " | "))))
		return
	}
	p.chips = append(p.chips, c)
}

// clip bounds a piece of output for a message.
func clip(s string) string {
	if len(s) > 160 {
		s = s[:160] + "..."
	}
	return strings.ToValidUTF8(s, "?")
}

// readChip needs the chip's ids; all else may be missing. Cards of one chip have no
// column for its number (950).
func readChip(upper, lower map[string]string, numbered bool) (chip, error) {
	c := chip{logic: npu.Unknown, physical: npu.Unknown, health: npu.HealthUnknown}
	card, ok := firstID(upper, "NPU", "NPU ID")
	if !ok {
		return c, fmt.Errorf("no NPU number")
	}
	c.card = npu.CardID(card)
	if n, ok := firstID(lower, "Chip"); ok {
		c.chip = npu.ChipID(n)
	} else if numbered {
		return c, fmt.Errorf("no chip number")
	}
	if n, ok := firstID(lower, "Device"); ok {
		c.logic = npu.LogicID(n)
	}
	if n, ok := firstID(lower, "Phy-ID"); ok {
		c.physical = npu.PhysicalID(n)
	}
	c.name = upper["Name"]
	c.health = parseHealth(upper["Health"])
	c.readings.Warned = c.health == npu.HealthWarning
	if bus := strings.ToLower(lower["Bus-Id"]); busAddress.MatchString(bus) {
		c.bus = bus
	}
	c.measure(upper, lower)
	return c, nil
}

var busAddress = regexp.MustCompile(`^[0-9a-f]{4,8}:[0-9a-f]{2}:[0-9a-f]{2}\.[0-7]$`)

// measure takes the readings. HBM is the memory of chips that have it, even where
// the table shows their DRAM as 0 / 0.
func (c *chip) measure(upper, lower map[string]string) {
	c.readings.Power = number(upper["Power(W)"])
	c.readings.Temperature = number(upper["Temp(C)"])
	c.readings.Utilization = number(firstOf(lower, "AICore(%)", "NPU Util(%)"))
	dramUsed, dram := megabytes(lower["Memory-Usage(MB)"])
	used, total := megabytes(lower["HBM-Usage(MB)"])
	if total == nil || *total == 0 {
		used, total, dramUsed, dram = dramUsed, dram, nil, nil
	}
	if total != nil && *total > 0 {
		c.memory, c.readings.MemoryUsed = *total, used
	}
	if dram != nil && *dram > 0 {
		c.readings.DRAM, c.readings.DRAMUsed = dram, dramUsed
	}
}

// processRow reads `| 0       0 | 139667 | python | 30780 |`; "No running
// processes found in NPU n" and what can't be read say nothing.
func (p *infoParser) processRow(cells []string) {
	row := values(p.process, cells)
	card, ok := firstID(row, "NPU", "NPU ID")
	pid, ok2 := firstID(row, "Process id")
	if !ok || !ok2 || pid == 0 {
		return
	}
	chipID, _ := firstID(row, "Chip")
	for i := range p.chips {
		c := &p.chips[i]
		if c.card == npu.CardID(card) && c.chip == npu.ChipID(chipID) && len(c.readings.Processes) < 1024 {
			var memory int64
			if n := number(row["Process memory(MB)"]); n != nil && *n >= 0 && *n < 1<<30 {
				memory = int64(*n) << 20
			}
			c.readings.Processes = append(c.readings.Processes, npu.Process{PID: pid, Name: row["Process name"], Memory: memory})
		}
	}
}

func firstOf(row map[string]string, names ...string) string {
	for _, n := range names {
		if v, ok := row[n]; ok {
			return v
		}
	}
	return ""
}

// firstID is a number of at least 0 in the first of these columns that the row has.
func firstID(row map[string]string, names ...string) (int, bool) {
	n, err := strconv.ParseInt(firstOf(row, names...), 10, 32)
	return int(n), err == nil && n >= 0
}

// number reads a measured value; NA, - and the like are none, and so is what no
// instrument shows.
func number(s string) *float64 {
	f, err := strconv.ParseFloat(s, 64)
	if err != nil || f != f || f < -1e9 || f > 1e9 {
		return nil
	}
	return &f
}

// megabytes reads used/total in units of 2^20 bytes.
func megabytes(s string) (used, total *int64) {
	a, b, ok := strings.Cut(s, "/")
	if !ok {
		return nil, nil
	}
	read := func(s string) *int64 {
		n, err := strconv.ParseInt(s, 10, 64)
		if err != nil || n < 0 || n > 1<<30 {
			return nil
		}
		n <<= 20
		return &n
	}
	if total = read(b); total == nil {
		return nil, nil
	}
	return read(a), total
}

func parseHealth(s string) npu.Health {
	switch h := npu.Health(strings.ToLower(s)); h {
	case npu.HealthOK, npu.HealthWarning, npu.HealthAlarm, npu.HealthCritical:
		return h
	}
	return npu.HealthUnknown
}

package nputest

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
)

// The codes of the library (dcmi_interface_api.h) and of the tool (npu_smi.h).
const (
	libraryFailed    = -8005
	deviceUsed       = -8020
	invalidParameter = -9001
	notPermitted     = -9002
	innerError       = -9005
	aborted          = -9016
	notSupported     = -9255
)

// smi is one run of npu-smi. The host's mu is held.
type smi struct {
	*Ascend
	out io.Writer
	// ask returns the next word of the standard input, or "" at its end.
	ask     func() string
	onHost  bool
	visible []*Chip
	listed  []card
	// root is the caller's root directory, or "" on the host.
	root string
}

func (s *smi) printf(format string, args ...any) { _, _ = fmt.Fprintf(s.out, format+"\n", args...) }

func (s *smi) field(name string, value any) { s.printf("\t%-30s : %v", name, value) }

// run follows npu_smi.c, after the library has started.
func (s *smi) run(args []string) int {
	if len(s.listed) == 0 {
		s.printf("npu get board type failed. ret is %d", innerError)
		return innerError
	}
	switch command := strings.Join(args, " "); {
	case command == "info":
		s.printChips()
		s.printProcesses()
		return 0
	case command == "info -m":
		s.printMapping()
		return 0
	case command == "info -t topo":
		return s.printAffinity()
	case len(args) == 5 && strings.HasPrefix(command, "info -t board -i "):
		return s.printBoard(args[4])
	case len(args) == 7 && args[1] == "-t" && args[3] == "-i" && args[5] == "-c":
		return s.onChip(args[0]+" "+args[2], args[4], args[6])
	}
	s.printf("Error parameter")
	return invalidParameter
}

// printBoard follows parse_card_param in npu_parameter_parse.c, and print_ascend_board_info in npu_info_print.c.
func (s *smi) printBoard(cardID string) int {
	if !slices.ContainsFunc(s.listed, func(c card) bool { return strconv.Itoa(c.id) == cardID }) {
		s.printf("Invalid card id.")
		return invalidParameter
	}
	s.field("NPU ID", cardID)
	s.field("Software Version", s.version)
	return 0
}

// printAffinity follows topo_get_pcie_chain_by_card_id in npu_info.c, which reads the caller's /sys, and
// print_npu_topo_info in npu_info_print_ch.c. It leaves out the links between the chips.
func (s *smi) printAffinity() int {
	var rows []string
	for _, card := range s.listed {
		dir := s.root + "/sys/bus/pci/devices/" + strings.ToLower(s.bus(card.chips[0]))
		_, err := os.Stat(dir + "/config")
		cpus, _ := os.ReadFile(dir + "/local_cpulist")
		if err != nil || len(cpus) == 0 {
			return invalidParameter
		}
		if s.kind != A3 { // with an Arm host, its rows have no affinity
			rows = append(rows, fmt.Sprintf("NPU%-8dX          %s", card.id, cpus))
		}
	}
	s.printf("\t   CPU Affinity\n%s", strings.Join(rows, ""))
	return 0
}

func (s *smi) onChip(command, cardID, chipID string) int {
	i := slices.IndexFunc(s.listed, func(c card) bool { return strconv.Itoa(c.id) == cardID })
	n, err := strconv.Atoi(chipID)
	if i < 0 || err != nil || n < 0 || n >= len(s.listed[i].chips) {
		s.printf("Error parameter of -i or -c")
		return invalidParameter
	}
	switch c := s.listed[i].chips[n]; {
	case command == "info health": // print_diagnosis_info in npu_info_print.c
		s.field("Health Status", c.health())
		if len(c.Codes) == 0 {
			s.field("Error Code", "NA")
		} else {
			s.field("Error Code", strings.Join(c.Codes, " "))
		}
	case command == "info spod-info" && s.kind == A3: // npu_chip_info_ext.c
		s.field("SDID", 1<<22+c.physical)
		s.field("Super Pod Size", 384)
		s.field("Super Pod ID", cmp.Or(s.settings.SuperPod, 7))
	case command == "set reset":
		return s.reset(s.listed[i], n)
	default:
		s.printf("This device does not support %s.", command)
		return notSupported
	}
	return 0
}

const rule = "+===========================+===============+====================================================+"

// printChips follows print_total_info and print_total_info_with_HBM in npu_info_print.c.
func (s *smi) printChips() {
	s.printf("| npu-smi %-24s Version: %-20s |", s.version, s.version)
	const readings = "| Health        | Power(W)    Temp(C)           Hugepages-Usage(page) |"
	const withHBM = "| Bus-Id        | AICore(%%)   Memory-Usage(MB)  HBM-Usage(MB)         |"
	switch s.kind {
	case Duo:
		s.printf("| NPU     Name " + readings + "\n| Chip    Device | Bus-Id | AICore(%%)    Memory-Usage(MB) |")
	case A3:
		s.printf("| NPU   Name " + readings + "\n| Chip  Phy-ID " + withHBM)
	case Ascend950:
		s.printf("| NPU ID | Name " + readings + "\n|        |      | Bus-Id | NPU Util(%%) Memory-Usage(MB)  HBM-Usage(MB) |")
	default:
		s.printf("| NPU   Name " + readings + "\n| Chip " + withHBM)
	}
	for _, card := range s.listed {
		for n, c := range card.chips {
			s.printf(rule)
			s.printChip(card.id, n, c)
		}
	}
	s.printf(rule)
}

func (s *smi) printChip(card, n int, c *Chip) {
	upper, lower := fmt.Sprintf("%-5d %s", card, s.name), strconv.Itoa(n)
	memory := fmt.Sprintf("%-5d/ %d", c.UsedMB, s.memory)
	switch s.kind {
	case Duo:
		lower += fmt.Sprintf("       %d", slices.Index(s.visible, c))
	case A3:
		lower += fmt.Sprintf("     %d", c.physical)
	case Ascend950:
		upper, lower = fmt.Sprintf("%-6d | %s", card, s.name), "       |"
	case Ascend910, A2, A2Box16:
	}
	switch s.kind {
	case Duo:
	case Ascend910:
		memory = "100  / 15000       " + memory
	default:
		memory = "0    / 0           " + memory
	}
	s.printf("| %-25s | %-13s | 90.0        50                0    / 0 |", upper, c.health())
	s.printf("| %-25s | %-13s | 0           %s |", lower, s.bus(c), memory)
}

func (s *smi) printProcesses() {
	heading := "NPU     Chip"
	if s.kind == Ascend950 {
		heading = "NPU ID"
	}
	s.printf("| %-25s | Process id    | Process name             | Process memory(MB) |\n%s", heading, rule)
	for _, card := range s.listed {
		if !slices.ContainsFunc(card.chips, func(c *Chip) bool { return len(c.Processes) > 0 }) {
			s.printf("| No running processes found in NPU %-7d |", card.id)
		}
		for n, c := range card.chips {
			place := fmt.Sprintf("%-7d %d", card.id, n)
			if s.kind == Ascend950 {
				place = strconv.Itoa(card.id)
			}
			for _, p := range c.Processes {
				s.printf("| %-25s | %-13d | %-24s | %-18d |", place, p.PID, p.Name, p.Memory>>20)
			}
		}
		s.printf(rule)
	}
}

// printMapping follows print_mapping_info and its variants in npu_info_print.c.
func (s *smi) printMapping() {
	row := func(card, slot, chip, logic, physical, name any) {
		cells := []any{card, chip, logic, name}
		if s.kind == A3 {
			cells = []any{card, chip, logic, physical, name}
		}
		if s.kind == Ascend950 {
			cells = []any{card, slot, chip, physical, name}
		}
		s.printf("\t"+strings.Repeat("%-30v ", len(cells)), cells...)
	}
	row("NPU ID", "Slot ID", "Chip ID", "Chip Logic ID", "Chip Phy-ID", "Chip Name")
	for _, card := range s.listed {
		for n, c := range card.chips {
			row(card.id, card.id+1, n, slices.Index(s.visible, c), c.physical, s.name)
		}
		if s.kind == Duo {
			row(card.id, "-", 2, "-", "-", "Mcu")
		}
	}
}

// reset follows reset_server and reset_card in npu_chip_set.c, and show_reset_risk in npu_set_print.c.
func (s *smi) reset(of card, n int) int {
	switch {
	case !s.onHost:
		s.printf("This command cannot be executed on a common container.")
		return notPermitted
	case s.kind == Duo && n > 0:
		s.printf("SMP mode only support reset chip 0.")
		return notSupported
	}
	s.printf("Are you sure you want to continue resetting?(Y/N)")
	if !strings.EqualFold(s.ask(), "y") {
		return aborted
	}
	hit := of.chips
	if s.kind != Ascend950 {
		s.printf("It will reboot all devices, do you want to continue reboot? [y/n]")
		if !strings.EqualFold(s.ask(), "y") {
			return innerError
		}
		if s.kind != Duo {
			hit = s.chips
		}
	}
	for _, c := range hit {
		if c.owner != nil && !c.owner.ended() {
			s.mishaps.ResetInUse++
		}
		c.Codes, c.Wedged, c.Lost = nil, false, false
		c.Resets++
	}
	s.field("Status", "OK")
	return 0
}

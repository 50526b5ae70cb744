package nvidia

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// card is what the kernel's driver tells of a GPU.
type card struct{ model, minor string }

// kernel are its GPUs by bus address, but for those that an admin has excluded.
func (d *Driver) kernel() map[string]card {
	out := map[string]card{}
	files, err := filepath.Glob(filepath.Join(d.cfg.Proc, "gpus", "*", "information"))
	if err != nil {
		return out
	}
	for _, path := range files {
		text, err := os.ReadFile(path)
		if err != nil {
			continue // it has just gone
		}
		values := map[string]string{}
		for line := range strings.Lines(string(text)) {
			name, value, _ := strings.Cut(line, ":")
			values[strings.TrimSpace(name)] = strings.TrimSpace(value)
		}
		if values["GPU Excluded"] != "Yes" && values["Blacklisted"] != "Yes" {
			out[shortBus(filepath.Base(filepath.Dir(path)))] = card{model: values["Model"], minor: values["Device Minor"]}
		}
	}
	return out
}

// BusOf returns the PCI address of the GPU with a node such as /dev/nvidia3, or "".
func (d *Driver) BusOf(node string) string {
	minor, ok := strings.CutPrefix(filepath.Base(node), "nvidia")
	if _, err := strconv.Atoi(minor); !ok || err != nil {
		return ""
	}
	for bus, c := range d.kernel() {
		if c.minor == minor {
			return bus
		}
	}
	return ""
}

// shortBus writes an address with a domain of four digits, as the kernel does:
// nvidia-smi has eight.
func shortBus(s string) string {
	s = strings.ToLower(strings.TrimSpace(s))
	if len(s) == len("00000000:01:00.0") {
		s = strings.TrimPrefix(s, "0000")
	}
	return s
}

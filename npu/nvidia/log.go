package nvidia

import (
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"skerry.internal/npu"
)

// gpu is what `nvidia-smi -q -x` tells of one. Where there are two names for a
// value, they are those of different versions of the tool.
type gpu struct {
	Attr        string    `xml:"id,attr"`
	Name        string    `xml:"product_name"`
	Minor       string    `xml:"minor_number"`
	Module      string    `xml:"platformInfo>module_id"`
	ModuleOld   string    `xml:"gpu_module_id"`
	Bus         string    `xml:"pci>pci_bus_id"`
	MIG         string    `xml:"mig_mode>current_mig"`
	ComputeMode string    `xml:"compute_mode"`
	Recovery    string    `xml:"gpu_recovery_action"`
	Reset       string    `xml:"gpu_reset_status>reset_required"`
	Drain       string    `xml:"gpu_reset_status>drain_and_reset_recommended"`
	RowsFailed  string    `xml:"remapped_rows>remapped_row_failure"`
	RowsPending string    `xml:"remapped_rows>remapped_row_pending"`
	Retiring    string    `xml:"retired_pages>pending_retirement"`
	Fabric      string    `xml:"fabric>state"`
	Total       string    `xml:"fb_memory_usage>total"`
	Used        string    `xml:"fb_memory_usage>used"`
	Utilization string    `xml:"utilization>gpu_util"`
	Temperature string    `xml:"temperature>gpu_temp"`
	Power       string    `xml:"gpu_power_readings>instant_power_draw"`
	PowerOld    string    `xml:"gpu_power_readings>power_draw"`
	PowerOldest string    `xml:"power_readings>power_draw"`
	Processes   []process `xml:"processes>process_info"`
}

type process struct {
	PID  string `xml:"pid"`
	Name string `xml:"process_name"`
	Used string `xml:"used_memory"`
	Type string `xml:"type"`
}

// log is the whole output.
type log struct {
	driver, cuda string
	gpus         []gpu
	unreadable   []string
}

const maxGPUs = 256

// parseLog reads the GPUs one by one: what comes after a part that is no XML is
// told in unreadable.
func parseLog(out string) log {
	var l log
	begin := strings.Index(out, "<nvidia_smi_log")
	if begin < 0 {
		return l
	}
	dec := xml.NewDecoder(strings.NewReader(out[begin:]))
	for len(l.gpus) < maxGPUs {
		token, err := dec.Token()
		if errors.Is(err, io.EOF) {
			return l
		}
		element, ok := token.(xml.StartElement)
		switch {
		case err != nil:
		case !ok:
			continue
		case element.Name.Local == "driver_version":
			err = dec.DecodeElement(&l.driver, &element)
		case element.Name.Local == "cuda_version":
			err = dec.DecodeElement(&l.cuda, &element)
		case element.Name.Local == "gpu":
			var g gpu
			if err = dec.DecodeElement(&g, &element); err == nil && g.bus() != "" {
				l.gpus = append(l.gpus, g)
			} else if err == nil {
				l.unreadable = append(l.unreadable, fmt.Sprintf("a GPU without its bus address: %.100q", g.Name))
			}
		}
		if err != nil {
			l.unreadable = append(l.unreadable, fmt.Sprintf("output of nvidia-smi after %d GPUs: %v", len(l.gpus), err))
			return l
		}
	}
	return l
}

func (g gpu) bus() string {
	if g.Bus != "" {
		return shortBus(g.Bus)
	}
	return shortBus(g.Attr)
}

func (g gpu) memory() int64 {
	if n := mebibytes(g.Total); n != nil {
		return *n
	}
	return 0
}

func (g gpu) readings() npu.Readings {
	r := npu.Readings{Utilization: number(g.Utilization, "%"), MemoryUsed: mebibytes(g.Used), Temperature: number(g.Temperature, "C")}
	for _, text := range []string{g.Power, g.PowerOld, g.PowerOldest} {
		if r.Power == nil {
			r.Power = number(text, "W")
		}
	}
	for _, p := range g.Processes[:min(len(g.Processes), 1024)] {
		if pid, err := strconv.Atoi(p.PID); err == nil && pid > 0 {
			one := npu.Process{PID: pid, Name: p.Name, Display: p.Type == "G"}
			if used := mebibytes(p.Used); used != nil {
				one.Memory = *used
			}
			r.Processes = append(r.Processes, one)
		}
	}
	return r
}

// number reads a value with its unit; N/A, [Unknown Error] and the like are none.
func number(s, unit string) *float64 {
	text, ok := strings.CutSuffix(strings.TrimSpace(s), " "+unit)
	f, err := strconv.ParseFloat(text, 64)
	if !ok || err != nil || f != f || f < -1e9 || f > 1e9 {
		return nil
	}
	return &f
}

func mebibytes(s string) *int64 {
	f := number(s, "MiB")
	if f == nil || *f < 0 {
		return nil
	}
	n := int64(*f) << 20
	return &n
}

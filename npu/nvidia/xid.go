package nvidia

import (
	"errors"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/base/lazyre"
	"skerry.internal/npu"
)

// xids describes the common errors. As in NVIDIA's device plugin (internal/rm/health.go), every Xid except
// 13, 31, 43, 45, 68 and 109 is the hardware's, whether it is listed here or not.
var xids = map[string]npu.Fault{
	"13":  {Detail: "graphics engine exception", ByProgram: true},
	"31":  {Detail: "memory page fault", ByProgram: true},
	"43":  {Detail: "the GPU stopped processing", ByProgram: true},
	"45":  {Detail: "cleanup after an earlier error", Action: npu.ActionIgnore}, // a kill causes it too, so it explains nothing
	"68":  {Detail: "video processor exception", ByProgram: true},
	"109": {Detail: "context switch timeout", ByProgram: true},
	"48":  {Detail: "double-bit ECC error"},
	"64":  {Detail: "a memory row could not be remapped"},
	"74":  {Detail: "NVLink error"},
	"79":  {Detail: "the GPU has fallen off the bus"},
	"94":  {Detail: "contained ECC error"},
	"95":  {Detail: "uncontained ECC error"},
	"119": {Detail: "GSP timeout"},
	"120": {Detail: "GSP error"},
}

// xidRecord matches only the kernel's facility, which programs cannot write.
var xidRecord = lazyre.New(`^[0-7],[^;]*;NVRM: Xid \(PCI:([0-9a-fA-F:]+)(?:\.\d)?\): (\d{1,9}),`)

// addEvents adds the Xid errors of the kernel's log, if the daemon may read it. nvidia-smi does not show them.
func (d *Driver) addEvents(devices []npu.Device) {
	events, next := parseKernelLog(readKernelLog(filepath.Join(d.cfg.Dev, "kmsg")))
	for i := range devices {
		slot, _, _ := strings.Cut(devices[i].Bus, ".")
		devices[i].Readings.Events, devices[i].NextEvent = events[slot], next
	}
}

// readKernelLog avoids os.File, which would wait for the next record.
func readKernelLog(path string) string {
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return ""
	}
	defer unix.Close(fd)
	var text strings.Builder
	for record := make([]byte, 8192); text.Len() < maxOutput; {
		n, err := unix.Read(fd, record)
		if errors.Is(err, unix.EPIPE) || errors.Is(err, unix.EINTR) { // EPIPE: a record was overwritten
			continue
		}
		if n <= 0 {
			break
		}
		text.Write(record[:n])
	}
	return text.String()
}

// parseKernelLog returns the events by PCI address without the function, and the next sequence number.
func parseKernelLog(text string) (events map[string][]npu.Event, next uint64) {
	events = map[string][]npu.Event{}
	for line := range strings.Lines(text) {
		_, rest, _ := strings.Cut(line, ",")
		number, _, _ := strings.Cut(rest, ",")
		seq, err := strconv.ParseUint(number, 10, 63)
		if err != nil || line[0] == ' ' {
			continue
		}
		next = max(next, seq+1)
		m := xidRecord().FindStringSubmatch(line)
		if m == nil {
			continue
		}
		slot := strings.ToLower(m[1])
		events[slot] = append(events[slot], npu.Event{Seq: seq, Fault: xidFault(m[2])})
	}
	return events, next
}

func xidFault(number string) *npu.Fault {
	fault, listed := xids[number]
	if !listed {
		fault.Detail = "an error of the GPU or its driver"
	}
	fault.Reason, fault.Event = npu.ReasonUnhealthy, "Xid "+number
	return &fault
}

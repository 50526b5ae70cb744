package outcome

import (
	"fmt"
	"strings"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// DeviceFaults describes the first fault of the chips, or returns "".
func DeviceFaults(chips []*skerryv1.DeviceUse) (text string) {
	var others []string
	for _, d := range chips {
		switch {
		case d.Fault == "":
		case text != "":
			others = append(others, d.Id)
		case d.FaultCode != "":
			text = fmt.Sprintf("%s had the fault %s (%s)", d.Id, d.FaultCode, d.Fault)
		default:
			text = fmt.Sprintf("%s had a fault (%s)", d.Id, d.Fault)
		}
	}
	if len(others) > 0 {
		text += ", and so had " + strings.Join(others, ", ")
	}
	return text
}

// Outsiders names the chips that outside processes used, or returns "".
func Outsiders(chips []*skerryv1.DeviceUse) string {
	var ids []string
	for _, d := range chips {
		if d.OutsideProcess {
			ids = append(ids, d.Id)
		}
	}
	if len(ids) == 0 {
		return ""
	}
	return "a process outside Skerry used " + strings.Join(ids, ", ") + " during the lease, so timings are unreliable"
}

// DeviceNotices returns DeviceFaults and Outsiders, where set, for an execution and its ranks.
func DeviceNotices(e *skerryv1.Execution) (notices []string) {
	add := func(prefix string, chips []*skerryv1.DeviceUse) {
		for _, text := range []string{DeviceFaults(chips), Outsiders(chips)} {
			if text != "" && len(notices) < 4 {
				notices = append(notices, prefix+text)
			}
		}
	}
	add("", e.GetDevices())
	for _, r := range e.GetRanks() {
		if r.Rank > 0 {
			add(fmt.Sprintf("on rank %d, ", r.Rank), r.Devices)
		}
	}
	return notices
}

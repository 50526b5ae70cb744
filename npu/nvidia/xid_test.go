package nvidia

import (
	"fmt"
	"slices"
	"testing"

	"skerry.internal/npu"
)

func TestXidsFollowTheDevicePlugin(t *testing.T) {
	applications := []int{13, 31, 43, 45, 68, 109}
	for xid := 1; xid <= 200; xid++ {
		all, _ := parseKernelLog(fmt.Sprintf("4,7,100,-;NVRM: Xid (PCI:0000:3b:00): %d, pid=1400\n", xid))
		events := all["0000:3b:00"]
		if len(events) != 1 || events[0].Fault.Event != fmt.Sprint("Xid ", xid) || events[0].Fault.Detail == "" {
			t.Fatalf("Xid %d: got %v", xid, events)
		}
		f := events[0].Fault
		if hardware := f.Action != npu.ActionIgnore && f.Spoils(npu.Succeeded); hardware == slices.Contains(applications, xid) {
			t.Errorf("Xid %d: got %+v", xid, *f)
		}
	}
}

func FuzzParseKernelLog(f *testing.F) {
	const sample = `4,7,100,-;NVRM: Xid (PCI:0000:3b:00): 31, pid=1400, name=python, MMU Fault
 DEVICE=a,99,b
4,8,101,-;NVRM: Xid (PCI:0000:3B:00.0): 79, GPU has fallen off the bus.
4,9,102,-;NVRM: Xid (PCI:0000:3b:00): 45, pid=1400
12,10,103,-;NVRM: Xid (PCI:0000:3b:00): 48, written by a program
6,11,104,-;audit: name=;NVRM: Xid (PCI:0000:3b:00): 48, quoted
`
	all, next := parseKernelLog(sample)
	if e := all["0000:3b:00"]; next != 12 || len(e) != 3 || !e[0].Fault.ByProgram || e[1].Fault.ByProgram || e[1].Fault.Event != "Xid 79" {
		f.Errorf("got %v, %d", all, next)
	}
	f.Add(sample)
	f.Fuzz(func(t *testing.T, text string) {
		all, next := parseKernelLog(text)
		for _, events := range all {
			for _, e := range events {
				if e.Seq >= next {
					t.Errorf("event %d would count for the next lease, from %d", e.Seq, next)
				}
			}
		}
	})
}

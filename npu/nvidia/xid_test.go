package nvidia

import "testing"

func FuzzParseKernelLog(f *testing.F) {
	const sample = `4,7,100,-;NVRM: Xid (PCI:0000:3b:00): 31, pid=1400, name=python, MMU Fault
 DEVICE=a,99,b
4,8,101,-;NVRM: Xid (PCI:0000:3B:00.0): 79, GPU has fallen off the bus.
4,9,102,-;NVRM: Xid (PCI:0000:3b:00): 45, pid=1400
12,10,103,-;NVRM: Xid (PCI:0000:3b:00): 48, written by a program
6,11,104,-;audit: name=;NVRM: Xid (PCI:0000:3b:00): 48, quoted
`
	all, next := parseKernelLog(sample)
	if e := all["0000:3b:00"]; next != 12 || len(e) != 2 || !e[0].Fault.ByProgram || e[1].Fault.ByProgram || e[1].Fault.Event != "Xid 79" {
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

package ascend

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"skerry.internal/npu"
)

// inCgroup returns the driver of a host with six nodes, of which only 3 and 5 may be opened.
func inCgroup(h host) *Driver {
	for _, name := range []string{"0", "1", "2", "3", "5", "6", "_manager"} {
		h.node(chipNode+name, 0o666, 0)
	}
	d := New(h.Config)
	d.usable = func(node string) bool { return slices.Contains([]string{"davinci3", "davinci5"}, filepath.Base(node)) }
	return d
}

func TestIDsUnderADeviceCgroup(t *testing.T) {
	const unknown = npu.Unknown
	type row struct{ card, logic, physical int }
	for name, c := range map[string]struct {
		model string
		rows  []row
		want  string
	}{
		"910B":                   {"910B3", []row{{3, 0, unknown}, {5, 1, unknown}}, "ascend3=3 ascend5=4"},
		"A3":                     {"Ascend910", []row{{1, 0, 3}, {2, 1, 5}}, "ascend3=3 ascend5=4"},
		"950":                    {"Ascend950PR", []row{{4, 0, 4}, {6, 1, 6}}, "ascend3=3 ascend5=5"},
		"950 without logic ids":  {"Ascend950PR", []row{{4, unknown, 4}, {6, unknown, 6}}, "ascend3=3 ascend5=5"},
		"310P, renumbered":       {"310P3", []row{{32, 0, unknown}, {32768, 1, unknown}}, "ascend3=3 ascend5=4"},
		"310P, filtered only":    {"310P3", []row{{32, 3, unknown}, {32768, 4, unknown}}, "ascend3=3 ascend5=4"},
		"310P, cgroup is unseen": {"310P3", []row{{0, 0, unknown}, {8, 1, unknown}, {16, 2, unknown}, {32, 3, unknown}, {64, 4, unknown}, {96, 5, unknown}}, "ascend0=0 ascend1=1 ascend2=2 ascend3=3 ascend5=4 ascend6=5"},
	} {
		t.Run(name, func(t *testing.T) {
			var chips []chip
			for i, r := range c.rows {
				chips = append(chips, chip{name: c.model, card: npu.CardID(r.card), logic: npu.LogicID(r.logic), physical: npu.PhysicalID(r.physical), health: npu.HealthOK, bus: fmt.Sprintf("0000:0%d:00.0", i)})
			}
			var got []string
			for i, dev := range inCgroup(newHost(t)).devices(chips, nil) {
				got = append(got, fmt.Sprintf("%s=%d", dev.ID, dev.Logic))
				if dev.Fault != nil || dev.Bus != chips[i].bus {
					t.Errorf("%+v", dev)
				}
			}
			if strings.Join(got, " ") != c.want {
				t.Errorf("got %v, want %s", got, c.want)
			}
		})
	}
}

// Outside the host's mount namespace, a denied node would fail npu-smi for all chips.
func TestIsolatedScanReadsEachUsableChipUntilItIsOffered(t *testing.T) {
	h := newHost(t)
	read, busy := make(chan npu.DeviceID, 10), true
	h.Isolation = &Isolation{Probe: func(_ context.Context, d npu.Driver, dev npu.Device) *npu.Fault {
		read <- dev.ID
		if dev.ID == "ascend5" && busy {
			return d.Probe(dev).Judge(172, []byte("ret is -8020"))
		}
		return d.Probe(dev).Judge(0, []byte(a2Rows("OK")))
	}}
	d := inCgroup(h)
	for _, reads := range []int{2, 3, 3} {
		scan, err := d.Scan(t.Context())
		if err != nil || len(scan.Devices) != 2 || len(read) != reads {
			t.Fatalf("%d reads, want %d: %+v, %v", len(read), reads, scan, err)
		}
		if first, second := scan.Devices[0], scan.Devices[1]; first.Model != "910B2C" || first.Fault != nil || second.ID != "ascend5" || (second.Fault != nil) != busy {
			t.Errorf("%+v", scan.Devices)
		}
		busy = false
	}
}

package ascend

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"skerry.internal/npu"
	"skerry.internal/npu/nputest"
)

// onServer returns a driver of a simulated server.
func onServer(server *nputest.Ascend) *Driver {
	root := server.Root
	return New(Config{Dev: root + "/dev", SMI: root + "/npu-smi", Driver: root + "/driver", Toolkit: root + "/ascend-toolkit/latest", Etc: root, Timeout: time.Minute})
}

func TestConformance(t *testing.T) {
	three := func(t *testing.T, script string) npu.Driver {
		server := nputest.NewAscend(t, nputest.A2, 0, 1, 2)
		d := onServer(server)
		h := host{Config: d.cfg, t: t}
		h.SMI, h.Toolkit = h.SMI+".sh", t.TempDir()
		h.script(strings.ReplaceAll(script, "SMI", d.cfg.SMI))
		return New(h.Config)
	}
	nputest.Run(t, nputest.Host{
		Healthy: func(t *testing.T) npu.Driver { return three(t, `exec SMI "$@"`) },
		Damaged: func(t *testing.T) npu.Driver { return three(t, `SMI "$@" | sed '/Bus-Id/a | 9 | broken |'`) },
		Hanging: func(t *testing.T) npu.Driver { return three(t, "exec sleep 600") },
	})
}

func scanned(t *testing.T, d *Driver) []npu.Device {
	t.Helper()
	scan, err := d.Scan(t.Context())
	if err != nil || len(scan.Unreadable) > 0 {
		t.Fatal(err, scan.Unreadable)
	}
	return scan.Devices
}

func TestDiscoveryOnEveryServer(t *testing.T) {
	for kind, want := range map[nputest.ServerType]string{
		nputest.Ascend910: "8 chips; ascend7 is 910B at 7/0, in 910, resets all: true",
		nputest.A2:        "8 chips; ascend7 is 910B3 at 7/0, in none, resets all: true",
		nputest.A2Box16:   "16 chips; ascend15 is 910B2C at 15/0, in a2-box16, resets all: true",
		nputest.A3:        "16 chips; ascend15 is Ascend910 at 7/1, in a3, resets all: true",
		nputest.Duo:       "8 chips; ascend7 is 310P3 at 128/1, in 300i-duo, resets all: false",
		nputest.Ascend950: "8 chips; ascend7 is Ascend950PR at 7/0, in none, resets all: false",
	} {
		devices := scanned(t, onServer(nputest.NewAscend(t, kind)))
		last := devices[len(devices)-1]
		got := fmt.Sprintf("%d chips; %s is %s at %d/%d, in %s, resets all: %t", len(devices), last.ID, last.Model, last.Card, last.Chip,
			cmp.Or(last.Topology, &npu.Topology{Name: "none"}).Name, last.ResetsHost)
		if got != want || slices.ContainsFunc(devices, func(d npu.Device) bool { return d.Fault != nil || d.Memory == 0 }) {
			t.Errorf("%s: got %s, of %+v", kind, got, devices)
		}
	}
}

func TestDiesUnderEveryDeviceCgroup(t *testing.T) {
	server := nputest.NewAscend(t, nputest.A3, 0, 1, 2, 3)
	for set := 1; set < 32; set++ {
		var allowed []int
		var want, got []string
		for n := range 4 {
			if set>>n&1 == 1 {
				allowed, want = append(allowed, n), append(want, fmt.Sprintf("ascend%d %d/%d", n, n/2, n%2))
			}
		}
		if allowed == nil {
			continue
		}
		independent := set >= 16
		server.Set(nputest.Settings{Cgroup: allowed, IndependentDies: independent})
		d := onServer(server)
		d.usable = func(node string) bool {
			return slices.ContainsFunc(allowed, func(n int) bool { return node == d.node(n) })
		}
		for _, dev := range scanned(t, d) {
			got = append(got, fmt.Sprintf("%s %d/%d", dev.ID, dev.Card, dev.Chip))
			if lone := !slices.Contains(allowed, int(dev.Physical)^1); dev.Fault != nil || unread(dev) != (lone && !independent) {
				t.Errorf("%v, independent %t: %+v", allowed, independent, dev)
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("%v, independent %t: got %q", allowed, independent, got)
		}
	}
}

// The driver gives this code the severity 0.
func TestCodeOfAChipWhoseHealthIsOK(t *testing.T) {
	server := nputest.NewAscend(t, nputest.A2, 0, 1, 2)
	d := onServer(server)
	devices := scanned(t, d)
	server.Change(2, func(c *nputest.Chip) { c.Codes = []string{"80F78009"} })
	if scan, err := onServer(server).Diagnose(t.Context(), devices[2:]); err != nil || scan.Devices[0].Fault == nil {
		t.Errorf("after a failure: %+v, %v", scan, err)
	}
	for i := range 6 {
		if f := scanned(t, d)[2].Fault; i >= 2 && (f == nil || f.Event != "80F78009") {
			t.Errorf("scan %d: %v", i, f)
		}
	}
	server.Change(2, func(c *nputest.Chip) { c.Codes = nil })
	if f := scanned(t, d)[2].Fault; f != nil {
		t.Error(f)
	}
}

func TestListedChipsHaveTheNumbersOfTheTool(t *testing.T) {
	for kind, want := range map[nputest.ServerType]string{
		nputest.Ascend910: "4,5,7", nputest.A2: "4,5,7", nputest.A2Box16: "4,5,7", nputest.A3: "4,5,7", nputest.Duo: "96,96,128", nputest.Ascend950: "0,1,2",
	} {
		d := onServer(nputest.NewAscend(t, kind, 0, 1, 4, 5, 6, 7))
		all := scanned(t, d)
		needs, err := d.Needs([]npu.Device{all[2], all[3], all[5]})
		if err != nil || needs.Env[npu.AscendDevices] != want || needs.InImage.Env[npu.AscendDevices] != want {
			t.Errorf("%s: got %q, %v, want %s", kind, needs.Env[npu.AscendDevices], err, want)
		}
	}
}

package fake

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"skerry.internal/npu"
)

func write(t *testing.T, dir, name, text string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}

func TestDevices(t *testing.T) {
	d := New(Config{Count: 5})
	s, err := d.Scan(t.Context())
	if err != nil || len(s.Devices) != 5 {
		t.Fatal(s, err)
	}
	last := s.Devices[4]
	if last.ID != "fake4" || last.Card != 2 || last.Chip != 0 || last.Memory != 64<<30 || last.Model != "FAKE-910" || last.Fault != nil {
		t.Errorf("%+v", last)
	}
	for _, dev := range s.Devices {
		if r := dev.Readings; *r.Utilization < 0 || *r.Utilization > 100 || *r.MemoryUsed > dev.Memory || *r.Temperature > 80 {
			t.Errorf("%s: %v %v %v", dev.ID, *r.Utilization, *r.MemoryUsed, *r.Temperature)
		}
	}
	needs, err := d.Needs([]npu.Device{s.Devices[1], last})
	if err != nil {
		t.Fatal(err)
	}
	want := npu.Needs{Nodes: []npu.Node{{Host: "/dev/null", Sandbox: "/dev/fakenpu0"}, {Host: "/dev/null", Sandbox: "/dev/fakenpu1"}},
		Env: map[string]string{"FAKE_VISIBLE_DEVICES": "0,1"}, Visible: []npu.DeviceID{"fake1", "fake4"}}
	if !reflect.DeepEqual(needs, want) {
		t.Errorf("%+v", needs)
	}
	if _, err := d.Needs([]npu.Device{last, s.Devices[1]}); err == nil {
		t.Error("devices in descending order")
	}
	if _, err := d.Needs(nil); err != nil {
		t.Error(err)
	}
}

// Scripts are read anew at each scan and probe.
func TestScripts(t *testing.T) {
	dir := t.TempDir()
	d := New(Config{Count: 6, Dir: dir})
	write(t, dir, "chip0", "critical\n")
	write(t, dir, "chip1", "# as after a crash\n\nfault DEVICE_USED held by a container\n")
	write(t, dir, "chip2", "probe-fails")
	write(t, dir, "chip3", "gone\n")
	write(t, dir, "chip4", "unreadable\n")
	write(t, dir, "chip5", "warning\n")
	s, err := d.Scan(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, dev := range s.Devices {
		line := string(dev.ID)
		if dev.Fault != nil {
			line += " " + dev.Fault.Error()
		}
		got = append(got, line)
	}
	want := []string{`fake0 UNHEALTHY: the chip's script reports health "critical"`, "fake1 DEVICE_USED: held by a container", "fake2", "fake5"}
	if !reflect.DeepEqual(got, want) || len(s.Unreadable) != 1 {
		t.Errorf("%q\nunreadable %q", got, s.Unreadable)
	}
	if p := d.Probe(s.Devices[2]); !reflect.DeepEqual(p.Argv, []string{"sh", "-c", "exit 1"}) || p.Judge(1, nil).Reason != npu.ReasonProbe {
		t.Errorf("%v", p.Argv)
	}
	if err := os.Remove(filepath.Join(dir, "chip2")); err != nil {
		t.Fatal(err)
	}
	if p := d.Probe(s.Devices[2]); !reflect.DeepEqual(p.Argv, []string{"sh", "-c", "test -c /dev/fakenpu0"}) || p.Judge(0, nil) != nil || p.Judge(-1, nil).Reason != npu.ReasonTimeout {
		t.Errorf("%v", p.Argv)
	}
}

func TestScriptErrors(t *testing.T) {
	tests := map[string]struct{ file, text, want string }{
		"unknown word":    {"chip1", "ok\ncritcal\n", `chip1:2: "critcal" is none of`},
		"no reason":       {"chip1", "fault\n", "has no reason"},
		"reason in small": {"chip1", "fault device_used\n", "has no reason"},
		"words too many":  {"chip1", "gone fishing\n", "takes nothing"},
		"no such chip":    {"chip2", "ok\n", "no such chip"},
		"a typing error":  {"chipl", "ok\n", "no such chip"},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			write(t, dir, test.file, test.text)
			if _, err := New(Config{Count: 2, Dir: dir}).Scan(t.Context()); err == nil || !strings.Contains(err.Error(), test.want) {
				t.Errorf("%v", err)
			}
		})
	}
}

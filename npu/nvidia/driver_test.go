package nvidia

import (
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"skerry.internal/npu"
	"skerry.internal/npu/nputest"
)

func TestConformance(t *testing.T) {
	nputest.Run(t, nputest.Host{
		Healthy: func(t *testing.T) npu.Driver { return New(three(t).Config) },
		Damaged: func(t *testing.T) npu.Driver {
			h := three(t)
			h.tool(logOf(xmlOf(0, ""), xmlOf(1, ""), "<gpu id='"+busOf(2)+"'><product_name>& broken"))
			return New(h.Config)
		},
		Hanging: func(t *testing.T) npu.Driver {
			h := three(t)
			h.script("exec sleep 600")
			return New(h.Config)
		},
	})
}

// One GPU that is lost makes the tool fail for all: then each is asked for alone.
func TestLostGPU(t *testing.T) {
	alone := `case "$*" in
'-q -x') FAILS;;
*` + busOf(1) + `) echo 'Unable to determine the device handle for GPU0000:80:00.0: GPU is lost.  Reboot the system to recover this GPU'; exit 15;;
*` + busOf(0) + `) echo '` + logOf(xmlOf(0, "")) + `';;
*` + busOf(2) + `) echo '` + logOf(xmlOf(2, "")) + `';;
esac`
	for name, fails := range map[string]string{
		"fails": "echo 'Unable to determine the device handle for GPU0000:80:00.0: Unknown Error'; exit 15",
		"lies":  "echo 'Unable to determine the device handle for GPU0000:80:00.0: Unknown Error'; exit 0",
		"hangs": "exec sleep 600",
	} {
		t.Run(name, func(t *testing.T) {
			h := three(t)
			if name == "hangs" {
				h.Timeout = 5 * time.Second
			}
			h.script(strings.Replace(alone, "FAILS", fails, 1))
			s := h.scan()
			if got := listed(s.Devices); got != "nvidia0, nvidia1 GONE, nvidia2" {
				t.Error(got)
			}
			if lost := s.Devices[1]; lost.Model != "NVIDIA A100" || lost.Health != npu.HealthUnknown || lost.Bus != busOf(1) || lost.Fault.Code != 15 {
				t.Errorf("%+v", lost)
			}
			if len(s.Unreadable) != 1 {
				t.Errorf("%q", s.Unreadable)
			}
		})
	}
}

func TestToolFailures(t *testing.T) {
	for script, want := range map[string]npu.Reason{
		"echo \"NVIDIA-SMI has failed because it couldn't communicate with the NVIDIA driver.\"; exit 9": npu.ReasonModuleInit,
		"echo 'Failed to initialize NVML: Driver/library version mismatch'; exit 18":                     npu.ReasonModuleInit,
		"echo 'No devices were found'; exit 6":                                                           npu.ReasonNoDevice,
		"exit 0":                                                                                         npu.ReasonToolFailed,
		"exit 200":                                                                                       npu.ReasonToolFailed,
	} {
		h := newHost(t)
		h.script(script)
		_, err := New(h.Config).Scan(t.Context())
		if f := (*npu.Fault)(nil); !errors.As(err, &f) || f.Reason != want {
			t.Errorf("%s: %v", script, err)
		}
	}
	h := newHost(t)
	if _, err := New(h.Config).Scan(t.Context()); err == nil || !strings.Contains(err.Error(), "TOOL_MISSING") {
		t.Errorf("%v", err)
	}
	if New(h.Config).Present() || !New(three(t).Config).Present() {
		t.Error("present")
	}
}

// What keeps a GPU from being offered, by the names of the tool's versions.
func TestHealth(t *testing.T) {
	tests := map[string]struct {
		xml    string
		health npu.Health
		reason npu.Reason
	}{
		"well":          {"<gpu_recovery_action>None</gpu_recovery_action><gpu_reset_status><reset_required>No</reset_required></gpu_reset_status><remapped_rows>N/A</remapped_rows><fabric><state>Completed</state></fabric>", npu.HealthOK, ""},
		"recovery":      {"<gpu_recovery_action>Reset</gpu_recovery_action>", npu.HealthCritical, npu.ReasonUnhealthy},
		"reset":         {"<gpu_reset_status><reset_required>Yes</reset_required></gpu_reset_status>", npu.HealthCritical, npu.ReasonUnhealthy},
		"rows":          {"<remapped_rows><remapped_row_failure>Yes</remapped_row_failure></remapped_rows>", npu.HealthCritical, npu.ReasonUnhealthy},
		"rows pending":  {"<remapped_rows><remapped_row_pending>Yes</remapped_row_pending></remapped_rows>", npu.HealthWarning, ""},
		"pages pending": {"<retired_pages><pending_retirement>Yes</pending_retirement></retired_pages>", npu.HealthWarning, ""},
		"lost":          {"<utilization><gpu_util>GPU is lost</gpu_util></utilization>", npu.HealthCritical, npu.ReasonUnhealthy},
		"MIG":           {"<mig_mode><current_mig>Enabled</current_mig></mig_mode><mig_devices><mig_device><index>0</index></mig_device></mig_devices>", npu.HealthOK, npu.ReasonUnsupported},
		"prohibited":    {"<compute_mode>Prohibited</compute_mode>", npu.HealthOK, npu.ReasonUnsupported},
		"fabric":        {"<fabric><state>In Progress</state></fabric>", npu.HealthOK, npu.ReasonNotReady},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			h := newHost(t)
			h.card(0)
			h.tool(logOf(xmlOf(0, test.xml)))
			d := h.scan().Devices[0]
			if d.Health != test.health || (d.Fault == nil) != (test.reason == "") || d.Fault != nil && d.Fault.Reason != test.reason {
				t.Errorf("%s %v", d.Health, d.Fault)
			}
			p := New(h.Config).Probe(d)
			if f := p.Judge(0, []byte(logOf(xmlOf(0, test.xml)))); (f == nil) != (test.reason == "") {
				t.Errorf("in a sandbox: %v", f)
			}
			if f := p.Judge(0, []byte(logOf(xmlOf(1, "")))); f == nil || f.Reason != npu.ReasonProbe {
				t.Errorf("another GPU: %v", f)
			}
		})
	}
}

func TestReadings(t *testing.T) {
	h := newHost(t)
	h.card(0)
	for _, power := range []string{"<gpu_power_readings><average_power_draw>N/A</average_power_draw><instant_power_draw>67.03 W</instant_power_draw></gpu_power_readings>",
		"<gpu_power_readings><power_draw>67.03 W</power_draw></gpu_power_readings>", "<power_readings><power_draw>67.03 W</power_draw></power_readings>"} {
		h.tool(logOf(xmlOf(0, `<gpu_module_id>4</gpu_module_id>
<fb_memory_usage><total>81920 MiB</total><reserved>869 MiB</reserved><used>50 MiB</used></fb_memory_usage><bar1_memory_usage><total>1 MiB</total></bar1_memory_usage>
<utilization><gpu_util>37 %</gpu_util></utilization><temperature><gpu_temp>27 C</gpu_temp></temperature>
<processes><process_info><pid>4711</pid><type>C</type><process_name>python</process_name><used_memory>500 MiB</used_memory></process_info></processes>`+power)))
		d := h.scan().Devices[0]
		r := d.Readings
		if d.Memory != 80<<30 || *r.MemoryUsed != 50<<20 || *r.Utilization != 37 || *r.Temperature != 27 || *r.Power != 67.03 || d.Physical != 4 ||
			!reflect.DeepEqual(r.Processes, []npu.Process{{PID: 4711, Name: "python", Memory: 500 << 20}}) {
			t.Errorf("%+v %+v", d, r)
		}
	}
	h.tool(logOf(xmlOf(0, "<utilization><gpu_util>N/A</gpu_util></utilization><processes>\n</processes>")))
	if r := h.scan().Devices[0].Readings; !reflect.DeepEqual(r, npu.Readings{}) {
		t.Errorf("%+v", r)
	}
}

// CUDA numbers GPUs as they stand in the lease, though their buses are ordered
// differently.
func TestNeeds(t *testing.T) {
	h := three(t)
	h.node("nvidia-uvm-tools", 0o660, 54321)
	d := New(h.Config)
	devices := h.scan().Devices
	needs, err := d.Needs([]npu.Device{devices[0], devices[2]})
	if err != nil {
		t.Fatal(err)
	}
	var nodes []string
	for _, n := range needs.Nodes {
		nodes = append(nodes, n.Sandbox)
	}
	if !slices.Equal(nodes, []string{"/dev/nvidia0", "/dev/nvidia2", "/dev/nvidiactl", "/dev/nvidia-uvm", "/dev/nvidia-uvm-tools"}) || !slices.Equal(needs.Groups, []int{54321}) {
		t.Errorf("%v %v", nodes, needs.Groups)
	}
	if needs.Env["CUDA_VISIBLE_DEVICES"] != "1,0" || needs.Env["CUDA_DEVICE_ORDER"] != "PCI_BUS_ID" {
		t.Errorf("%v", needs.Env)
	}
	if !slices.Equal(needs.Paths["LD_LIBRARY_PATH"], h.Libraries) || len(needs.Mounts) != 2 {
		t.Errorf("%v %v", needs.Paths, needs.Mounts)
	}
}

func TestNodes(t *testing.T) {
	h := newHost(t)
	h.card(0)
	h.tool(logOf(xmlOf(0, ""), xmlOf(1, ""), `<gpu id="00000000:01:00.0"><minor_number>N/A</minor_number></gpu>`, "<gpu><product_name>A</product_name></gpu>"))
	s := h.scan()
	if got := listed(s.Devices); got != "nvidia-0000:01:00.0 NUMBER_UNKNOWN, nvidia0, nvidia1 NO_DEVICE_NODE" || len(s.Unreadable) != 1 {
		t.Errorf("%s %q", got, s.Unreadable)
	}
	h.node("nvidiactl", 0o600, 0)
	_, err := New(h.Config).Needs(s.Devices[1:2])
	if err == nil || !strings.Contains(err.Error(), "NVreg_DeviceFileMode") {
		t.Errorf("%v", err)
	}
	h = newHost(t)
	h.card(0)
	h.node("nvidiactl", 0o666, 0)
	if _, err := New(h.Config).Needs(s.Devices[1:2]); err == nil || !strings.Contains(err.Error(), "NO_DEVICE_NODE") {
		t.Errorf("%v", err)
	}
	h.write("proc/gpus/0000:01:00.0/information", "Device Minor: 7\nGPU Excluded: Yes\n", 0o644)
	h.tool(logOf(xmlOf(0, "")))
	if got := listed(h.scan().Devices); got != "nvidia0" {
		t.Errorf("an excluded GPU is listed: %s", got)
	}
}

// Whatever the tool prints, it is read or told.
func FuzzLog(f *testing.F) {
	f.Add(logOf(xmlOf(0, "<fb_memory_usage><total>81920 MiB</total></fb_memory_usage>"), xmlOf(1, "")))
	f.Add("<nvidia_smi_log><gpu><pci><pci_bus_id>x</pci_bus_id>")
	f.Add("Unable to determine the device handle for GPU0000:80:00.0: Unknown Error")
	f.Fuzz(func(t *testing.T, out string) {
		for _, g := range parseLog(out).gpus {
			if g.bus() == "" || g.memory() < 0 {
				t.Errorf("%+v", g)
			}
			if h, fault := g.health(); !h.Usable() && fault == nil {
				t.Errorf("health %s without a fault", h)
			}
			g.readings()
		}
		if faultOf(1, out) == nil {
			t.Error("a tool that failed without a fault")
		}
	})
}

package devices

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/npu"
	"skerry.internal/npu/nputest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// sharedHost is a runner with one simulated chip. The stand-in for nvidia-smi reads its variables from dir/state.
type sharedHost struct {
	*devtest.Dev
	server          *nputest.Ascend // nil for NVIDIA
	t               *testing.T
	root, dir, chip string
}

// newSharedHost starts "ascend", "isolated" or "nvidia" with more keys under npu, in which @ is dir.
func newSharedHost(t *testing.T, vendor, keys string) sharedHost {
	t.Helper()
	h := sharedHost{t: t}
	var wrapper []string
	var config string
	if vendor == "nvidia" {
		h.root, wrapper = nvidiaSite(t)
		h.dir, h.chip, config = h.root+"/bin", "nvidia0", strings.ReplaceAll(nativeNvidia, "@", h.root)
		h.replace(h.root+"/dev/kmsg", "4,1,1,-;NVRM: Xid (PCI:0000:3b:00): 79, long ago\n")
	} else {
		h.server = smallServer(t)
		h.root, config = h.server.Root, ascendConfig(h.server)
		h.dir, h.chip = h.root+"/driver", "ascend1"
	}
	if vendor == "isolated" {
		config = strings.Replace(config, "scan: host", "scan: sandbox", 1)
	}
	config = strings.Replace(config, "npu: {", "npu: {only: ["+h.chip+"], "+strings.ReplaceAll(keys, "@", h.dir)+", ", 1)
	h.Dev = devtest.NewUnder(t, wrapper, []string{"--runner-config", devtest.WriteFile(t, filepath.Join(t.TempDir(), "runnerd.yaml"), config)})
	h.AwaitChips(t, "f")
	return h
}

func eachVendor(t *testing.T, vendors, keys string, test func(*testing.T, sharedHost)) {
	t.Parallel()
	for vendor := range strings.FieldsSeq(vendors) {
		t.Run(vendor, func(t *testing.T) {
			t.Parallel()
			test(t, newSharedHost(t, vendor, keys))
		})
	}
}

// replace is atomic, because a scan can read the file at any time.
func (h sharedHost) replace(path, text string) {
	h.t.Helper()
	if err := os.Chmod(devtest.WriteFile(h.t, path+".new", text), 0o644); err != nil {
		h.t.Fatal(err)
	}
	if err := os.Rename(path+".new", path); err != nil {
		h.t.Fatal(err)
	}
}

// use sets the chip's used memory. pid is that of the process that the tool lists, or 0.
func (h sharedHost) use(megabytes int, name string, pid int) {
	h.t.Helper()
	switch {
	case h.server != nil:
		h.server.Change(1, func(c *nputest.Chip) {
			c.UsedMB, c.Processes = megabytes, nil
			if pid != 0 {
				c.Processes = []npu.Process{{PID: pid, Name: name, Memory: int64(megabytes) << 20}}
			}
		})
	case pid == 0:
		h.replace(h.dir+"/state", fmt.Sprint("used=", megabytes))
	default:
		h.replace(h.dir+"/state", fmt.Sprintf("used=%d name=%s pid=%d", megabytes, name, pid))
	}
}

// kernelLines numbers the records of the simulated kernel logs.
var kernelLines atomic.Int32

// raise reports the fault code or the Xid, whichever the vendor has.
func (h sharedHost) raise(code string, xid int) {
	h.t.Helper()
	if h.server != nil {
		h.server.Change(1, func(c *nputest.Chip) { c.Codes = []string{code} })
	} else {
		h.replace(h.root+"/dev/kmsg", fmt.Sprintf("4,%d,1,-;NVRM: Xid (PCI:0000:3b:00): %d, pid=7\n", 1+kernelLines.Add(1), xid))
	}
}

func (h sharedHost) wedge() {
	h.t.Helper()
	if h.server != nil {
		h.server.Change(1, func(c *nputest.Chip) { c.Wedged = true })
	} else {
		h.replace(h.dir+"/wedged", "")
	}
}

// startOutsider gives 93% of the chip's memory to a process outside any sandbox.
func (h sharedHost) startOutsider() {
	h.t.Helper()
	cmd := exec.CommandContext(h.t.Context(), "sleep", "3600")
	if err := cmd.Start(); err != nil {
		h.t.Fatal(err)
	}
	h.t.Cleanup(func() { _ = cmd.Wait() })
	h.Eventually("the outsider has its name", func() bool {
		name, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", cmd.Process.Pid))
		return string(name) == "sleep\n"
	})
	h.use(30474, "sleep", cmd.Process.Pid)
}

func (h sharedHost) device(c *devtest.Client) *skerryv1.Device {
	h.t.Helper()
	res, err := c.NPU.ListDevices(h.t.Context(), connect.NewRequest(&skerryv1.ListDevicesRequest{}))
	if err != nil {
		h.t.Fatal(err)
	}
	return res.Msg.Devices[0]
}

func (h sharedHost) run(command string) *skerryv1.Execution {
	return h.Admin().Wait(h.t, h.Admin().Start(h.t, command, &skerryv1.RunOptions{Npu: 1}).Id)
}

func wantEnd(t *testing.T, e *skerryv1.Execution, state, cause string, texts ...string) {
	t.Helper()
	if e.State != state || e.Verdict.Cause != cause {
		t.Fatalf("got %s, %v; want %s, %s", e.State, e.Verdict, state, cause)
	}
	devtest.WantTexts(t, e.Verdict.Detail+e.Verdict.Hint, texts...)
}

func TestBusyChipWaitsForTheOutsider(t *testing.T) {
	eachVendor(t, "ascend nvidia", "scan_every: 200ms", func(t *testing.T, h sharedHost) {
		h.startOutsider()
		h.AwaitChips(t, "b")
		anna, _ := h.Agent("anna")
		id := anna.Start(t, "true", &skerryv1.RunOptions{Npu: 1}).Id
		h.Eventually("it says why it waits", func() bool { return strings.Contains(anna.Get(t, id).WaitingFor, "1 more in use outside Skerry") })
		if why := h.device(anna).Fault; why != "OUTSIDE_PROCESS" {
			t.Errorf("an agent sees %q", why)
		}
		devtest.WantTexts(t, h.device(h.Admin()).Fault, `"sleep"`)
		devtest.WantTexts(t, h.Metrics(), `device="`+h.chip+`",reason="OUTSIDE_PROCESS"} 1`, `state="busy"} 1`)
		h.use(30474, "", 0)
		h.Eventually("the hidden process is seen", func() bool { return h.device(anna).Fault == "MEMORY_IN_USE" })
		h.use(900, "", 0)
		wantEnd(t, anna.Wait(t, id), "completed", "exited")
	})
}

func TestOwnProcessIsNoOutsider(t *testing.T) {
	eachVendor(t, "ascend", "scan_every: 200ms", func(t *testing.T, h sharedHost) {
		name := fmt.Sprint("own", os.Getpid())
		id := h.Admin().Start(t, "printf "+name+" >/proc/self/comm; "+untilStopped, &skerryv1.RunOptions{Npu: 1}).Id
		h.Eventually("the process is found", func() bool {
			files, _ := filepath.Glob("/proc/[0-9]*/comm")
			for _, file := range files {
				stat, _ := os.ReadFile(filepath.Join(filepath.Dir(file), "stat"))
				if pid, _, found := strings.Cut(string(stat), " ("+name+") S"); found { // its forks run until they exec
					n, _ := strconv.Atoi(pid)
					h.use(30474, name, n)
					return true
				}
			}
			return false
		})
		h.Eventually("a scan lists it", func() bool { return h.device(h.Admin()).GetMemoryUsedBytes() > 0 })
		h.Signal("stop")
		if e := h.Admin().Wait(t, id); e.State != "completed" || e.Devices[0].OutsideProcess {
			t.Errorf("%v", e)
		}
	})
}

func TestI12OutsiderSinceTheLastScan(t *testing.T) {
	eachVendor(t, "ascend nvidia", "scan_every: 1h", func(t *testing.T, h sharedHost) {
		h.startOutsider()
		e := h.run("false")
		wantEnd(t, e, "failed", "exited", "a process outside Skerry used "+h.chip)
		if all := e.Verdict.Suspicions; len(all) != 1 || all[0].Cause != "device_shared" || all[0].Deadline {
			t.Errorf("the suspicions are %v", all)
		}
		h.AwaitChips(t, "b")
	})
}

func TestSharedChipStillReportsOutsiders(t *testing.T) {
	eachVendor(t, "ascend", "health: {allow_sharing: true}", func(t *testing.T, h sharedHost) {
		h.startOutsider()
		wantEnd(t, h.run("false"), "failed", "exited", "timings are unreliable")
		h.MCPOverHTTP(t, h.Ready.Token).Says("execution_status", devtest.ToolArgs{"execution_id": h.run("true").Id}, "completed", "timings are unreliable")
	})
}

func TestI12ChipFaultIsTheClusters(t *testing.T) {
	eachVendor(t, "ascend isolated nvidia", "scan_every: 1h", func(t *testing.T, h sharedHost) {
		id := h.Admin().Start(t, "echo up; "+untilStopped, &skerryv1.RunOptions{Npu: 1}).Id
		h.Eventually("it runs", func() bool { return h.Admin().Log(t, id, "stdout") != "" })
		h.Kill()
		code := map[string]string{"ascend1": "80E01801", "nvidia0": "Xid 48"}[h.chip]
		h.raise("80E01801", 48)
		h.Signal("stop")
		h.Start()
		h.Eventually("the inbox has the code", func() bool {
			res, err := h.Inbox(h.Ready.Token).ReadInbox(t.Context(), connect.NewRequest(&skerryv1.ReadInboxRequest{}))
			return err == nil && strings.Contains(res.Msg.String(), "device_fault; "+h.chip+" had the fault "+code)
		})
		e := h.Admin().Wait(t, id)
		if wantEnd(t, e, "failed", "device_fault", code); e.Devices[0].FaultCode != code {
			t.Errorf("%v", e.Devices)
		}
	})
}

func TestI12BadKernelIsTheTasks(t *testing.T) {
	eachVendor(t, "ascend isolated nvidia", "scan_every: 1h", func(t *testing.T, h sharedHost) {
		id := h.Admin().Start(t, "echo up; "+untilStopped+"; false", &skerryv1.RunOptions{Npu: 1}).Id
		h.Eventually("it runs", func() bool { return h.Admin().Log(t, id, "stdout") != "" })
		h.raise("80CB8009", 31)
		h.Signal("stop")
		wantEnd(t, h.Admin().Wait(t, id), "failed", "exited", "points to an error in the program")
	})
}

func TestWedgedChipIsQuarantined(t *testing.T) {
	eachVendor(t, "isolated nvidia", "scan_every: 1h", func(t *testing.T, h sharedHost) {
		wantEnd(t, h.run("false"), "failed", "exited")
		h.wedge()
		wantEnd(t, h.run("false"), "failed", "device_fault", "a test program failed in")
		h.Kill()
		h.Start()
		h.AwaitChips(t, "q")
		if _, err := h.Admin().NPU.DrainDevice(t.Context(), connect.NewRequest(&skerryv1.DrainDeviceRequest{Runner: "local", DeviceId: h.chip})); err != nil {
			t.Fatal(err)
		}
		h.AwaitChips(t, "f")
		// Without the runtime, nothing proves that the chip is broken.
		h.replace(h.root+map[string]string{"ascend1": "/ascend-toolkit/8.2/lib64/libascendcl.so", "nvidia0": "/lib/libcuda.so.550.90.07"}[h.chip], "")
		wantEnd(t, h.run("false"), "failed", "exited")
		h.AwaitChips(t, "f")
	})
}

func TestResetCommandFixesAChip(t *testing.T) {
	eachVendor(t, "nvidia", "scan_every: 200ms, health: {reset_wait: 0s, reset_command: 'mv @/wedged @/reset-$DEVICE'}", func(t *testing.T, h sharedHost) {
		h.wedge()
		wantEnd(t, h.run("false"), "failed", "device_fault")
		h.AwaitChips(t, "f")
		if _, err := os.Stat(h.dir + "/reset-" + h.chip); err != nil {
			t.Error(err)
		}
	})
}

//skerry:test exempt=restarted: it hides a chip's fault by preventing scans, but each start of the daemon scans
func TestI12ChipFaultMarksInstancesAndGangs(t *testing.T) {
	t.Parallel()
	state := t.TempDir()
	m := devtest.NewMachines(t, "npu: {drivers: [fake], fake: 3, scan_every: 1h, fake_state: "+state+"}\n")
	m.D.AwaitChips(t, "fff")
	c, image := m.Client(), m.Load("cann:1", imagetest.Bash(t))
	for i := range 3 {
		devtest.WriteFile(t, fmt.Sprint(state, "/chip", i), "alarm\ncode E42\n")
	}
	x := m.Start(&skerryv1.InstanceSpec{Image: image})
	for _, o := range []*skerryv1.RunOptions{{Instance: x.ID, Npu: 1}, {Nodes: 1, Npu: 1}} {
		wantEnd(t, c.Wait(t, c.Start(t, "true", o).Id), "failed", "device_fault", "E42")
	}
	if fault := x.Get().Fault; fault.GetCause() != "device_fault" {
		t.Errorf("the instance's fault is %v", fault)
	}
}

func TestI12FaultOfAChipThatAnInstanceHolds(t *testing.T) {
	t.Parallel()
	state := t.TempDir()
	m := devtest.NewMachines(t, "npu: {drivers: [fake], fake: 2, scan_every: 1h, fake_state: "+state+"}\n")
	m.D.AwaitChips(t, "ff")
	c, image := m.Client(), m.Load("cann:1", imagetest.Bash(t))
	x := m.Start(&skerryv1.InstanceSpec{Image: image, Npu: 1})
	if e := x.Prints("echo fine", "fine\n"); len(e.Devices) > 0 {
		t.Errorf("the command would pay for %v too", e.Devices)
	}
	devtest.WriteFile(t, state+"/chip0", "alarm\ncode E42\n")
	wantEnd(t, c.Wait(t, c.Start(t, "true", x.Options()).Id), "failed", "device_fault", "fake0 had the fault E42")

	devtest.WriteFile(t, state+"/chip1", "wedged\n")
	y := m.Start(&skerryv1.InstanceSpec{Image: image, Npu: 1, Main: &skerryv1.MainProcess{Cmd: []string{"bash", "-c", "until [ -e /tmp/stop ]; do read -t 0.05; done; exit 1"},
		Interactive: &skerryv1.Interactive{Stdin: true}}})
	c.Start(t, ">/tmp/stop", y.Options())
	m.D.AwaitChips(t, "hq")
	for _, in := range []*skerryv1.Instance{x.Get(), y.Get()} {
		if in.GetFault().GetCause() != "device_fault" {
			t.Errorf("not marked: %v", in)
		}
	}
}

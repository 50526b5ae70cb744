package manifest

import (
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

// frameworks that answer as the real ones do, and fail where STUB says: as
// "hangs cuda:1".
const stubTorch = `
import os, signal, sys, time
__version__ = "2.9"
class Module:
    def set_device(self, n): print("noise of the framework")
    def get_device_name(self, n): return "Model %d" % n
cuda = npu = Module()
class Tensor:
    def __init__(self, text): self.text = text
    def reshape(self, *shape): return self
    def __mod__(self, n): return Tensor("%s %% %d" % (self.text, n))
    def float(self): return self
    def cpu(self): return self
    def to(self, place):
        how, _, where = os.environ.get("STUB", "").partition(" ")
        if where != place: return self
        if how == "raises": raise RuntimeError("out of memory")
        if how == "crashes": os.kill(os.getpid(), signal.SIGSEGV)
        if how == "hangs": time.sleep(600)
        return Tensor("wrong")
def arange(n): return Tensor(str(n))
def matmul(a, b): return Tensor(a.text + " * " + b.text)
def equal(a, b): return a.text == b.text
class Vector(list):
    def tolist(self): return list(self)
def full(shape, value, device): return Vector([value] * shape[0])
class distributed:  # the ranks meet in the working directory
    def init_process_group(backend): assert backend == ("hccl" if "torch_npu" in sys.modules else "nccl")
    def barrier(): pass
    def all_reduce(v):
        if os.environ.get("STUB") == "disconnected": return
        os.mkdir(str(v[0]))
        while len(os.listdir()) < int(os.environ["WORLD_SIZE"]): time.sleep(0.01)
        v[:] = [sum(map(float, os.listdir()))] * len(v)
`

type smokeReport struct {
	OK, Computed bool
	Framework    string
	AllReduce    struct{ Ranks []struct{ Error string } } `json:"all_reduce"`
	Devices      []struct {
		Device         int
		OK             bool
		Error, Version string
	}
}

var interpreter = sync.OnceValues(exec.Command("python3", "-c", "import sys; print(sys.executable)").Output)

// python finds an interpreter, or skips the test.
func python(t *testing.T) string {
	t.Helper()
	if _, err := exec.LookPath("python3"); err != nil {
		if os.Getenv("SKERRY_REQUIRE_PROBES") != "" {
			t.Fatal(err)
		}
		t.Skip("no python3")
	}
	real, err := interpreter()
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(string(real))
}

// start runs a built-in workload's command as a job would, on this machine.
func start(t *testing.T, w *Workload, r Run, env ...string) (stdout, stderr string, code int) {
	t.Helper()
	r.Files = t.TempDir()
	for name, data := range w.Files {
		write(t, r.Files, name, string(data))
	}
	argv, vars, err := w.Command(r)
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), argv[0], argv[1:]...)
	cmd.Env = append(os.Environ(), env...)
	for name, value := range vars {
		cmd.Env = append(cmd.Env, name+"="+value)
	}
	cmd.Dir = r.Workspace
	var out, errs bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errs
	err = cmd.Run()
	if cmd.ProcessState == nil {
		t.Fatal(err)
	}
	return out.String(), errs.String(), cmd.ProcessState.ExitCode()
}

func smoke(t *testing.T, w *Workload, devices int, env ...string) (smokeReport, int) {
	t.Helper()
	r := Run{Python: python(t), Workspace: t.TempDir()}
	for i := range devices {
		r.Devices = append(r.Devices, i)
	}
	out, errs, code := start(t, w, r, env...)
	var report smokeReport
	if err := json.Unmarshal([]byte(out), &report); err != nil {
		t.Fatalf("%v\n%s\n%s", err, out, errs)
	}
	return report, code
}

// It ends with 0 only if every device computes, and says of each why not.
//
//skerry:test slow
func TestSmokeTest(t *testing.T) {
	w := catalogue(t, "").Workload("npu.smoke_test")
	gpu, ascend := t.TempDir(), t.TempDir()
	write(t, gpu, "torch.py", stubTorch)
	write(t, ascend, "torch.py", stubTorch)
	write(t, ascend, "torch_npu.py", `__version__ = "2.9.post1"`)
	tests := map[string]struct {
		modules, stub, framework, want string
	}{
		"GPUs":    {gpu, "", "torch", ""},
		"Ascend":  {ascend, "", "torch_npu", ""},
		"raises":  {ascend, "raises npu:1", "torch_npu", "RuntimeError: out of memory"},
		"crashes": {gpu, "crashes cuda:1", "torch", "ended with -11"},
		"wrong":   {gpu, "is-wrong cuda:1", "torch", "wrong product"},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			report, code := smoke(t, w, 3, "PYTHONPATH="+test.modules, "STUB="+test.stub)
			if report.Framework != test.framework || !report.Computed || len(report.Devices) != 3 || !report.Devices[0].OK || !report.Devices[2].OK {
				t.Fatalf("%+v", report)
			}
			if bad := report.Devices[1]; report.OK != (test.want == "") || (code == 0) != report.OK || !strings.Contains(bad.Error, test.want) {
				t.Errorf("%d %+v", code, report)
			}
		})
	}
}

func TestSmokeTestOfDevicesThatCannotCommunicate(t *testing.T) {
	modules := t.TempDir()
	write(t, modules, "torch.py", stubTorch)
	report, code := smoke(t, catalogue(t, "").Workload("npu.smoke_test"), 2, "PYTHONPATH="+modules, "STUB=disconnected")
	if ranks := report.AllReduce.Ranks; code != 1 || report.OK || len(ranks) != 2 || !strings.Contains(ranks[1].Error, "wrong sum") {
		t.Errorf("%d %+v", code, report)
	}
}

//skerry:test slow
func TestSmokeTestOfDeviceThatHangs(t *testing.T) {
	modules := t.TempDir()
	write(t, modules, "torch.py", stubTorch)
	script := filepath.Join(t.TempDir(), "smoke_test.py")
	write(t, filepath.Dir(script), "smoke_test.py", string(catalogue(t, "").Workload("npu.smoke_test").Files["smoke_test.py"]))
	cmd := exec.Command(python(t), script, "--devices", "0,1", "--timeout", "5")
	cmd.Env = append(os.Environ(), "PYTHONPATH="+modules, "STUB=hangs cuda:0")
	out, err := cmd.Output()
	if err == nil || !strings.Contains(string(out), "did not respond in time") || strings.Count(string(out), `"ok": true`) != 1 {
		t.Errorf("%v %s", err, out)
	}
}

// Without a framework the devices are opened, here in a sandbox that has them.
//
//skerry:test slow
func TestSmokeTestOfDriver(t *testing.T) {
	python(t)
	w := catalogue(t, "").Workload("npu.smoke_test")
	if report, code := smoke(t, w, 1); code != 1 || report.Computed || !strings.Contains(report.Devices[0].Error, "no device node") {
		t.Errorf("%d %+v", code, report)
	}
	script := filepath.Join(t.TempDir(), "smoke_test.py")
	write(t, filepath.Dir(script), "smoke_test.py", string(w.Files["smoke_test.py"]))
	box := []string{"--ro-bind", "/", "/", "--dev", "/dev", "--dev-bind", "/dev/null", "/dev/fakenpu0", "--dev-bind", "/dev/null", "/dev/fakenpu1", "--"}
	if out, err := exec.Command("bwrap", append(box, "true")...).CombinedOutput(); err != nil {
		if os.Getenv("SKERRY_REQUIRE_PROBES") != "" {
			t.Fatalf("%v %s", err, out)
		}
		t.Skipf("no sandbox: %v %s", err, out)
	}
	for devices, ok := range map[string]bool{"0,1": true, "0,2": false} {
		out, err := exec.Command("bwrap", append(box, "python3", script, "--devices", devices)...).Output()
		if (err == nil) != ok {
			t.Errorf("%s: %v %s", devices, err, out)
		}
	}
}

package devices

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/npu/nputest"
)

// wantDoctor runs doctor --npu below a wrapper command, which may be nil.
func wantDoctor(t *testing.T, wrapper []string, config string, flags []string, ok bool, want ...string) {
	t.Helper()
	file := devtest.WriteFile(t, filepath.Join(t.TempDir(), "runnerd.yaml"), config)
	argv := slices.Concat(wrapper, []string{filepath.Join(devtest.BinDir, "runnerd"), "doctor", "--npu", "--config", file, "--short-leases=0"}, flags)
	out, err := exec.Command(argv[0], argv[1:]...).CombinedOutput()
	for _, text := range want {
		if (err == nil) != ok || !strings.Contains(string(out), text) {
			t.Fatalf("want %q, got %v:\n%s", text, err, out)
		}
	}
}

// virtualEnvironment returns an interpreter below root that has one module.
func virtualEnvironment(t *testing.T, root, module, source string) string {
	t.Helper()
	const script = `umask 022; /usr/bin/python3 -m venv --without-pip "$1"; cd "$1"/lib/*/site-packages; printf %s "$3" >"$2.py"`
	if out, err := exec.Command("bash", "-ec", script, "bash", root+"/venv", module, source).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return root + "/venv/bin/python"
}

func TestDoctorNPU(t *testing.T) {
	t.Parallel()
	server := smallServer(t)
	server.Set(nputest.Settings{NeedsNodeNames: true})
	root, config := server.Root, ascendConfig(server)
	doctor := func(config string, ok bool, want ...string) {
		t.Helper()
		wantDoctor(t, nil, config, nil, ok, want...)
	}
	doctor(config, true, "logic id 1, physical id 3", "valid counts [1 2]", "ok     smoke test ascend1 ascend3:", "ok     smoke test ascend4:", `"toolkit": "works"`, "No framework ran",
		"as on the host (/dev/davinci1): works", "numbered from 0 (/dev/davinci0): fails the probe")
	doctor(strings.Replace(config, "dev:", "renumber_nodes: true, dev:", 1), false, "FAILED ascend node names", "set npu.ascend.renumber_nodes to false")
	if err := os.Truncate(root+"/ascend-toolkit/8.2/lib64/libascendcl.so", 0); err != nil {
		t.Fatal(err)
	}
	doctor(strings.Replace(config, "dev:", "topology: {server: none}, dev:", 1), false, "valid counts [1 2 3]", "FAILED smoke test", "cannot load the CANN toolkit")
	doctor("npu: {ascend: {topology: {server: a9}}}", false, "npu.ascend.topology.server", "a2-box16")
	doctor("npu: {ascend: {scan: never}}", false, "npu.ascend.scan", "host or sandbox")
	doctor("sandbox: {images: [localhost/CANN]}", false, "sandbox.images", "is not an image name")
	wantDoctor(t, nil, config, []string{"--framework", "jax"}, false, "--framework", "torch_npu, mindspore, torch")
	wantDoctor(t, nil, config, []string{"--python", root + "/absent/python"}, false, "--python", "add --image")
	wantDoctor(t, nil, config, []string{"--report", root + "/absent/report.json"}, false, "--report", "that you can write")
}

func TestDoctorNPURunsShortLeases(t *testing.T) {
	t.Parallel()
	server := nputest.NewAscend(t, nputest.A3, 0, 1)
	config, flags := ascendConfig(server), []string{"--short-leases=4"}
	wantDoctor(t, nil, config, flags, true, "ok     HCCL ports", "60000-60031", "ok     ascend short leases", "2 on each of 2 devices", "numbered from 0 (/dev/davinci0): works")
	if confused := server.Mishaps().Confused; confused > 0 {
		t.Errorf("%d sandboxes had the address of an earlier one", confused)
	}
	server.Set(nputest.Settings{Shared: true})
	wantDoctor(t, nil, config, flags, false, "FAILED ascend short leases", "ascend0, lease 1: a second sandbox could open the chip")
}

// torchOnCUDA computes nothing, but starts CUDA and opens the files in NEEDS.
const torchOnCUDA = `import ctypes, sys
print("connecting to node7.hpc.example.edu (10.1.2.3) with hunter2-of-the-site", file=sys.stderr)
for path in NEEDS: open(path).close()
assert ctypes.CDLL("libcuda.so.1").cuInit(0) == 0
__version__ = "2.9"
class Tensor:
    __mod__ = reshape = float = cpu = to = lambda self, *args: self
class cuda:
    set_device = get_device_name = str
arange = matmul = equal = lambda *args: Tensor()
`

func TestDoctorNPUProvesAndExplains(t *testing.T) {
	t.Parallel()
	root, wrapper := nvidiaSite(t)
	wrapper = append(wrapper, "env", "SITE_PASSWORD=hunter2-of-the-site")
	config, file := strings.ReplaceAll(nativeNvidia, "@", root), filepath.Join(t.TempDir(), "report.json")
	doctor := func(needs string, ok bool, want ...string) {
		t.Helper()
		python := virtualEnvironment(t, root, "torch", strings.Replace(torchOnCUDA, "NEEDS", needs, 1))
		wantDoctor(t, wrapper, config, []string{"--python", python, "--framework", "torch", "--report", file}, ok, want...)
		var report struct{ OK, Computed bool }
		text, err := os.ReadFile(file)
		if err != nil || json.Unmarshal(text, &report) != nil || report.OK != ok || report.Computed != ok || !strings.Contains(string(text), want[0]) {
			t.Errorf("%v: %s", err, text)
		}
		for _, private := range []string{"node7", "example.edu", "10.1.2.3", "hunter2"} {
			if strings.Contains(string(text), private) {
				t.Errorf("the report has %q:\n%s", private, text)
			}
		}
	}
	wantDoctor(t, wrapper, config, nil, true, `"cuda": "works"`)
	wantDoctor(t, wrapper, config, []string{"--framework", "torch_npu"}, false, "ModuleNotFoundError")
	doctor("[]", true, "mounted "+root+"/venv", `"framework": "torch"`)
	doctor(fmt.Sprintf("[%q, %q]", root+"/module/nvidia/initstate", root+"/dev/nvidiactl"), false, "connecting to [hidden] ([hidden]) with [hidden]", "Outside the sandbox the step passes",
		root+"/module/nvidia/initstate: file on the host, missing in the sandbox", root+"/dev/nvidiactl: device on the host, missing in the sandbox")

	if err := os.Chmod(root+"/venv", 0o700); err != nil {
		t.Fatal(err)
	}
	wantDoctor(t, wrapper, config, []string{"--python", root + "/venv/bin/python"}, false, "the user nobody cannot run it")

	smi, err := os.ReadFile(root + "/bin/nvidia-smi")
	if err != nil {
		t.Fatal(err)
	}
	devtest.WriteFile(t, root+"/bin/nvidia-smi", strings.Replace(string(smi), "/sys/module", root+"/module", 1))
	wantDoctor(t, wrapper, config, nil, false, "FAILED probe nvidia0", "Outside the sandbox the step passes", root+"/module/nvidia/initstate: file on the host, missing")
}

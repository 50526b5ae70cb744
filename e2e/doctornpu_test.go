package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestDoctorNPU(t *testing.T) {
	t.Parallel()
	root, config := ascendSite(t)
	doctor := func(config string, ok bool, want ...string) {
		t.Helper()
		file := writeFile(t, filepath.Join(t.TempDir(), "runnerd.yaml"), config)
		out, err := exec.Command(filepath.Join(binDir, "runnerd"), "doctor", "--npu", "--config", file).CombinedOutput()
		for _, text := range want {
			if (err == nil) != ok || !strings.Contains(string(out), text) {
				t.Fatalf("want %q, got %v:\n%s", text, err, out)
			}
		}
	}
	doctor(config, true, "logic id 1, physical id 3", "valid counts [1 2]", "ok     smoke test ascend1 ascend3:", "ok     smoke test ascend4:", `"toolkit": "works"`)
	if err := os.Truncate(root+"/ascend-toolkit/8.2/lib64/libascendcl.so", 0); err != nil {
		t.Fatal(err)
	}
	doctor(strings.Replace(config, "{dev:", "{topology: {server: none}, dev:", 1), false, "valid counts [1 2 3]", "FAILED smoke test", "cannot load the CANN toolkit")
	doctor("npu: {ascend: {topology: {server: a9}}}", false, "npu.ascend.topology.server", "a2-box16")
	doctor("sandbox: {images: [localhost/cann]}", false, "sandbox.images", "needs the containerd backend")
}

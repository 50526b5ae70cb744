package devices

import (
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
)

func TestWedgedGPUOfACDISpecIsQuarantined(t *testing.T) {
	t.Parallel()
	root, wrapper := nvidiaSite(t)
	fill := strings.NewReplacer("@", root, "LIB", "/opt/nvidia/lib").Replace
	devtest.WriteFile(t, root+"/cdi/nvidia.yaml", fill(nvidiaSpec))
	h := sharedHost{t: t, Dev: devtest.NewUnder(t, wrapper, []string{"--runner-config", devtest.WriteFile(t, t.TempDir()+"/runnerd.yaml", fill(cdiNvidia))})}
	h.AwaitChips(t, "f")
	wantEnd(t, h.run("false"), "failed", "exited")
	h.replace(root+"/bin/wedged", "")
	wantEnd(t, h.run("false"), "failed", "device_fault", "a test program failed in cuStreamSynchronize")
	h.AwaitChips(t, "q")
}

package devices

import (
	"fmt"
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

func TestI12UnreadableGPUIsTheClustersFault(t *testing.T) {
	t.Parallel()
	for name, tool := range map[string]string{"unknown error": "exit 255", "no driver": "exit 9", "no output": "exit 0"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := newSharedHost(t, "nvidia", "scan_every: 1h")
			h.replace(h.dir+"/state", tool)
			wantEnd(t, h.run("false"), "failed", "device_fault", "could not be read")
		})
	}
}

func TestI12XidsAreDecidedByTheTable(t *testing.T) {
	t.Parallel()
	h := newSharedHost(t, "nvidia", "scan_every: 1h, fault_codes: {Xid 63: ignore, Xid 13: withdraw}")
	for i, c := range []struct{ xid, cause string }{{"45", "exited"}, {"63", "exited"}, {"140", "device_fault"}, {"13", "device_fault"}} {
		h.AwaitChips(t, "f")
		h.replace(h.root+"/dev/kmsg", fmt.Sprintf("4,%d,1,-;NVRM: Xid (PCI:0000:3b:00): %s, pid=7\n", i+2, c.xid))
		wantEnd(t, h.run("false"), "failed", c.cause)
	}
}

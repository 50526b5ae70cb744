package devices

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/npu/nputest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// holderOf returns the process that has a descriptor of a mount namespace, such as "mnt:[4026532301]", or 0.
func holderOf(namespace string) int {
	descriptors, _ := filepath.Glob("/proc/[0-9]*/fd/*") // the pattern is valid
	for _, path := range descriptors {
		if target, _ := os.Readlink(path); target == namespace {
			pid, _ := strconv.Atoi(strings.Split(path, "/")[2])
			return pid
		}
	}
	return 0
}

// Linux gives a free namespace's address to the next sandbox, which Ascend's driver then takes for the ended one.
func TestAscendNamespacesStayAllocatedOverARestart(t *testing.T) {
	t.Parallel()
	server := nputest.NewAscend(t, nputest.A2Box16, 0, 1, 8, 9)
	d := devtest.NewWith(t, []string{"--runner-config", devtest.WriteFile(t, t.TempDir()+"/runnerd.yaml", ascendConfig(server))})
	d.AwaitChips(t, "ffff")
	lease := func() (id, namespace string) {
		id = d.Admin().Start(t, "npu-smi info >/dev/null; readlink /proc/self/ns/mnt; "+untilStopped+"; rm stop", &skerryv1.RunOptions{Npu: 1}).Id
		d.Eventually("the lease's namespace is held", func() bool {
			namespace = strings.TrimSpace(d.Admin().Log(t, id, "stdout"))
			return namespace != "" && holderOf(namespace) != 0
		})
		return id, namespace
	}
	id, namespace := lease()
	holder := holderOf(namespace)
	for _, end := range []func(){d.Kill, d.Stop} {
		end()
		d.Start()
		if now := holderOf(namespace); now != holder {
			t.Fatalf("process %d held %s before the restart, and now process %d does", holder, namespace, now)
		}
	}
	finish := func(id string) {
		d.Signal("stop")
		d.Admin().Wait(t, id)
		d.AwaitChips(t, "ffff")
	}
	finish(id)
	id, namespace = lease()
	if now := holderOf(namespace); now != holder {
		t.Fatalf("the new daemon's holder is process %d, not %d", now, holder)
	}
	if got := server.Mishaps(); got != (nputest.Mishaps{}) {
		t.Errorf("%+v", got)
	}

	// The daemon replaces a holder that has died.
	if err := syscall.Kill(holder, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	d.Eventually("the holder has died", func() bool { return holderOf(namespace) == 0 })
	finish(id)
	id, _ = lease()
	finish(id)
}

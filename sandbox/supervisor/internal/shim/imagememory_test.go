package shim

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/ondemand"
	"skerry.internal/sandbox/supervisor/internal/proc"
)

// The test's own process stands for the server, and a directory for the cgroups.
func TestI10ALargeImageServerCountsTowardTheLimit(t *testing.T) {
	const mib = 1 << 20
	held, err := unix.Mmap(-1, 0, serverAllowance+32*mib, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON|unix.MAP_POPULATE)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Munmap(held)
	for v2, files := range map[bool]map[string]string{
		false: {"cgroup.procs": "", "box/memory.limit_in_bytes": fmt.Sprint(1024 * mib), "box/memory.stat": fmt.Sprintf("rss %d\nshmem %[1]d\n", 500*mib)},
		true:  {"image-servers/cgroup.procs": "", "box/memory.max": fmt.Sprint(1024 * mib), "box/memory.stat": fmt.Sprintf("anon %d\nshmem %[1]d\n", 500*mib)},
	} {
		t.Chdir(t.TempDir())
		for name, text := range files {
			_ = os.MkdirAll(filepath.Dir(name), 0o755)
			if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		s := &sandbox{cgroups: proc.Cgroups{{Path: "box", V2: v2, Controllers: []string{"memory"}}}, oom: proc.Cgroups{}.CountOOM(), reaper: &reaper{initFD: -1}}
		if s.exceedsCgroup(24*mib) || !s.exceedsCgroup(24*mib+1) {
			t.Fatalf("v2 %t: the cgroup does not have 24 MiB left", v2)
		}
		asked := make(chan struct{}, 1)
		asked <- struct{}{}
		close(asked)
		s.countImageServer(&ondemand.Server{PID: os.Getpid(), Asked: asked})
		entered, _ := os.ReadFile(map[bool]string{false: "cgroup.procs", true: "image-servers/cgroup.procs"}[v2])
		if kills := s.oom.Read(); kills != (proc.OOMKills{All: 1}) || string(entered) != fmt.Sprint(os.Getpid()) {
			t.Errorf("v2 %t: %+v, and the shared cgroup has %q", v2, kills, entered)
		}
	}
}

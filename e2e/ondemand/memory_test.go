package ondemand

import (
	"crypto/rand"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"skerry.internal/internal/testkit/waittest"
	"skerry.internal/sandbox/cgroup"
)

// limitMemory returns a function that moves a daemon into a memory cgroup, where the user may do that.
// Call it before the daemon is started, so that the cgroup is removed after the daemon has ended.
func limitMemory(t *testing.T, limit int64) (confine func(pid int)) {
	t.Helper()
	layout, err := cgroup.Setup()
	if err != nil {
		t.Fatal(err)
	}
	if !layout.Has(cgroup.Memory) {
		t.Logf("the daemons run without a memory cgroup: %s", layout.Why[cgroup.Memory])
		return func(int) {}
	}
	group := layout.Dirs("daemon-"+rand.Text(), cgroup.Limits{MemoryBytes: limit})[0]
	if err := os.Mkdir(group.Path, 0o755); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { waittest.For(t, "the cgroup is empty", func() error { return os.Remove(group.Path) }) })
	for _, s := range group.Settings {
		if err := os.WriteFile(filepath.Join(group.Path, s.File), []byte(s.Value), 0); err != nil && !s.Optional {
			t.Fatal(err)
		}
	}
	return func(pid int) {
		if err := os.WriteFile(filepath.Join(group.Path, "cgroup.procs"), []byte(strconv.Itoa(pid)), 0); err != nil {
			t.Fatal(err)
		}
	}
}

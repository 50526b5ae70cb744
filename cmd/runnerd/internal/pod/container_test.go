package pod

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/fstest"
)

// The case pod of deploy/vmtest has a real cgroup v2.
func TestOnlyTheContainersOOMGroupIsCleared(t *testing.T) {
	for own, want := range map[string]string{"0::/\n": "0 1", "0::/pods/a\n": "1 0", "4:memory:/pods/a\n0::/other\n": "1 1"} {
		root, set := t.TempDir(), &fstest.MapFile{Data: []byte("1")}
		const top, below = "sys/fs/cgroup/memory.oom.group", "sys/fs/cgroup/pods/a/memory.oom.group"
		if err := os.CopyFS(root, fstest.MapFS{"proc/self/cgroup": {Data: []byte(own)}, top: set, below: set}); err != nil {
			t.Fatal(err)
		}
		err := killSingly(root)
		a, _ := os.ReadFile(filepath.Join(root, top))
		b, _ := os.ReadFile(filepath.Join(root, below))
		if got := fmt.Sprintf("%s %s", a, b); got != want || err != nil {
			t.Errorf("%q: got %s, %v, want %s", own, got, err, want)
		}
	}
}

package devtest

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"
)

// JobCgroup makes a memory cgroup without swap below the test's own.
func JobCgroup(t *testing.T, mibs int) string {
	own, _ := os.ReadFile("/proc/self/cgroup")
	size, parent := fmt.Sprint(mibs<<20), ""
	settings := [][2]string{{"memory.max", size}, {"memory.swap.max", "0"}}
	if m := regexp.MustCompile(`(?m):memory:(.*)$`).FindSubmatch(own); m != nil {
		parent, settings = "memory"+string(m[1]), [][2]string{{"memory.limit_in_bytes", size}, {"memory.swappiness", "0"}}
	} else if m := regexp.MustCompile(`(?m)^0::(.*)$`).FindSubmatch(own); m != nil {
		parent = string(m[1])
	}
	dir, err := os.MkdirTemp(filepath.Join("/sys/fs/cgroup", parent), "job")
	if err != nil {
		t.Skip("cannot make a memory cgroup:", err)
	}
	t.Cleanup(func() {
		(&Dev{T: t}).Eventually("the job's cgroup is empty", func() bool { return removeCgroups(dir) == nil })
	})
	if err := os.Chmod(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	for _, s := range settings {
		if err := os.WriteFile(filepath.Join(dir, s[0]), []byte(s[1]), 0); err != nil {
			t.Skip("cannot limit a memory cgroup:", err)
		}
	}
	return dir
}

func removeCgroups(root string) (err error) {
	var dirs []string
	_ = filepath.WalkDir(root, func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.IsDir() {
			dirs = append(dirs, path)
		}
		return nil
	})
	for _, dir := range slices.Backward(dirs) {
		err = os.Remove(dir)
	}
	return err
}

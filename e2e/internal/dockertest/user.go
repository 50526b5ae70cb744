package dockertest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
)

// SharedGID is a supplementary group of every ordinary user of this package.
const SharedGID = 54300

// TempDir returns a private directory of the user uid, which is removed with the test.
// Unlike with t.TempDir, its path is short, and any user can enter its parents.
func TempDir(t *testing.T, uid int) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "docker")
	must(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	give(t, dir, uid)
	return dir
}

// give makes uid the owner of a tree, unless it is 0.
func give(t *testing.T, dir string, uid int) {
	t.Helper()
	if uid != 0 {
		mustRun(t, "chown", "-hR", fmt.Sprintf("%d:%[1]d", uid), dir)
	}
}

// copyFor returns a copy of a file for a user, who may be unable to enter the repository.
func copyFor(t *testing.T, uid int, file string) string {
	t.Helper()
	dir := TempDir(t, 0)
	mustRun(t, "cp", file, dir)
	give(t, dir, uid)
	return filepath.Join(dir, filepath.Base(file))
}

func binDirOf(t *testing.T, uid int) string {
	t.Helper()
	if uid == 0 {
		return binDir()
	}
	return filepath.Dir(copyFor(t, uid, filepath.Join(binDir(), "skerry")))
}

func credential(uid int) *syscall.Credential {
	if uid == 0 {
		return nil
	}
	return &syscall.Credential{Uid: uint32(uid), Gid: uint32(uid), Groups: []uint32{SharedGID}}
}

func mustRun(t *testing.T, program string, args ...string) {
	t.Helper()
	if out, err := exec.CommandContext(t.Context(), program, args...).CombinedOutput(); err != nil {
		t.Fatalf("%s %q: %v\n%s", program, args, err, out)
	}
}

package atomicfile

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/testkit/suitetest"
)

// The disk claims 64 MiB, but its device fails after 8.
//
//skerry:test slow
func TestAWriteErrorIsFoundWhereSyncfsReportsNone(t *testing.T) {
	outer := t.TempDir()
	mount := exec.CommandContext(t.Context(), "sh", "-ec", `PATH=$PATH:/usr/sbin; mount -t tmpfs -o size=8M none "$0"; cd "$0"
		mkfs.ext4 -q -O ^has_journal -e continue image 64M; mount -o loop,X-mount.mkdir image disk; mkdir -p disk/tree/below`, outer)
	t.Cleanup(func() { _ = unix.Unmount(outer, unix.MNT_DETACH) })
	suitetest.Require(t, "root, loop devices and mkfs.ext4", mount.Run())
	reports := SyncfsReportsErrors
	SyncfsReportsErrors = func() bool { return false }
	defer func() { SyncfsReportsErrors = reports }()

	tree := filepath.Join(outer, "disk", "tree")
	write := func(name string, size int) {
		if err := os.WriteFile(filepath.Join(tree, "below", name), []byte(strings.Repeat("x", size)), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	dir, err := os.Open(tree)
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	write("small", 100)
	if err := SyncTrees(dir); err != nil {
		t.Fatal(err)
	}
	write("large", 20<<20)
	_ = unix.Syncfs(int(dir.Fd())) // an old kernel loses this result
	if err := checkWrites(dir, []string{"gone", tree}); err == nil || !strings.Contains(err.Error(), "large") {
		t.Errorf("got %v", err)
	}
}

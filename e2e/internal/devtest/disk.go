package devtest

import (
	"errors"
	"fmt"
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

func MountTmpfs(t *testing.T, dir, size string) {
	t.Helper()
	if err := unix.Mount("small", dir, "tmpfs", 0, "mode=755,size="+size); err != nil {
		if os.Geteuid() == 0 {
			t.Fatal(err)
		}
		t.Skip("no small disk without root: ", err)
	}
	t.Cleanup(func() { detach(dir) })
}

// detach ends the supervisors on a file system and unmounts it. Afterwards, their directories would have other paths.
func detach(dir string) {
	killSupervisors(dir)
	_ = unix.Unmount(dir, unix.MNT_DETACH)
}

// NewDevOnTmpfs starts skerry dev on a file system of its own.
func NewDevOnTmpfs(t *testing.T, size string, env ...string) *Dev {
	t.Helper()
	d := &Dev{T: t, Extra: env, Dir: t.TempDir()}
	MountTmpfs(t, d.Dir, size)
	t.Cleanup(func() {
		d.Kill()
		if t.Failed() {
			t.Logf("skerry dev said:\n%s", d.Log.String())
		}
	})
	d.Start()
	return d
}

// FillDisk appends to a file until no space is left.
func FillDisk(t *testing.T, path string) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	for block := make([]byte, 64<<10); err == nil; {
		_, err = f.Write(block)
	}
	if _ = f.Close(); !errors.Is(err, unix.ENOSPC) {
		t.Fatal(err)
	}
}

// ShrinkDisk leaves a tmpfs so many free bytes. A command cannot reliably do that, because the runner may stop it.
func ShrinkDisk(t *testing.T, dir string, free uint64) {
	t.Helper()
	var fs unix.Statfs_t
	if err := unix.Statfs(dir, &fs); err != nil {
		t.Fatal(err)
	}
	if err := unix.Mount("", dir, "", unix.MS_REMOUNT, fmt.Sprint("size=", (fs.Blocks-fs.Bfree)*uint64(fs.Bsize)+free)); err != nil {
		t.Fatal(err)
	}
}

package devtest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/testkit/suitetest"
)

// These requests are from linux/fs.h and linux/ext4.h.
const (
	ioctlFreeze     = 0xc0045877
	ioctlThaw       = 0xc0045878
	ioctlShutdown   = 0x8004587d
	shutdownNoFlush = 2
)

// FaultyDisk is an ext4 file system on a loop device of its own. Any goroutine may call its methods.
type FaultyDisk struct {
	t            testing.TB
	device, root *os.File
}

// MountFaultyDisk mounts a sparse disk of 16 GiB on dir, which it creates. It needs root. For a runner of
// an Apart, pass a.Dir+"/"+name before a.Node(name).
func MountFaultyDisk(t testing.TB, dir string) *FaultyDisk {
	t.Helper()
	run := func(args ...string) string {
		t.Helper()
		out, err := exec.Command(args[0], args[1:]...).CombinedOutput()
		if err != nil {
			suitetest.Require(t, "root, loop devices and mkfs.ext4", fmt.Errorf("%s: %w: %s", args[0], err, out))
		}
		return strings.TrimSpace(string(out))
	}
	image := filepath.Join(t.TempDir(), "disk")
	// A journal would abort at the first error, and only another mount would repair that.
	run("mkfs.ext4", "-q", "-m0", "-O", "^has_journal,^resize_inode", "-e", "continue", image, "16G")
	run("mount", "-o", "loop,noinit_itable,X-mount.mkdir", image, dir)
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
	open := func(name string) *os.File {
		f, err := os.Open(name)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = f.Close() })
		return f
	}
	d := &FaultyDisk{t: t, root: open(dir), device: open(run("findmnt", "-no", "SOURCE", "--mountpoint", dir))}
	t.Cleanup(d.Repair)
	return d
}

// Fail makes the device return EIO until Repair. As with a real one, the page cache still serves what it has.
func (d *FaultyDisk) Fail() {
	_ = unix.Syncfs(int(d.root.Fd())) // it reports the errors of an earlier Fail
	d.limit(512)
}

// Hang blocks every write until Repair.
func (d *FaultyDisk) Hang() { d.check(unix.IoctlSetInt(int(d.root.Fd()), ioctlFreeze, 0)) }

// Destroy makes reads and writes return EIO, also of cached files. Repair does not undo it.
func (d *FaultyDisk) Destroy() {
	d.check(unix.IoctlSetPointerInt(int(d.root.Fd()), ioctlShutdown, shutdownNoFlush))
}

// Repair ends Fail and Hang.
func (d *FaultyDisk) Repair() {
	d.limit(0)
	_ = unix.IoctlSetInt(int(d.root.Fd()), ioctlThaw, 0) // it fails unless the disk hangs
}

// limit sets the size of the device. 0 is its full size.
func (d *FaultyDisk) limit(bytes uint64) {
	info, err := unix.IoctlLoopGetStatus64(int(d.device.Fd()))
	if err == nil && info.Sizelimit != bytes {
		info.Sizelimit = bytes
		err = unix.IoctlLoopSetStatus64(int(d.device.Fd()), info)
	}
	d.check(err)
}

func (d *FaultyDisk) check(err error) {
	if err != nil {
		d.t.Errorf("faulty disk: %v", err)
	}
}

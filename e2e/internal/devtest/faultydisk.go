package devtest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/testkit/suitetest"
)

// These are from linux/fs.h and linux/ext4.h.
const (
	ioctlFreeze     = 0xc0045877
	ioctlThaw       = 0xc0045878
	ioctlShutdown   = 0x8004587d
	shutdownNoFlush = 2
	flagImmutable   = 0x10
	flagExtents     = 0x80000
)

// FaultyDisk is an ext4 file system on a loop device of its own. Any goroutine may call its methods.
type FaultyDisk struct {
	t           testing.TB
	image, root *os.File
}

// MountFaultyDisk mounts a sparse disk of 16 GiB on dir, which it creates. It needs root. For a runner of
// an Apart, pass a.Dir+"/"+name before a.Node(name).
func MountFaultyDisk(t testing.TB, dir string) *FaultyDisk {
	t.Helper()
	run := func(args ...string) {
		t.Helper()
		out, err := exec.Command(args[0], args[1:]...).CombinedOutput()
		if err != nil {
			suitetest.Require(t, "root, loop devices and mkfs.ext4", fmt.Errorf("%s: %w: %s", args[0], err, out))
		}
	}
	mount := func(image, size, dir string) {
		// A journal would abort at the first error, and only another mount would repair that.
		run("mkfs.ext4", "-q", "-m0", "-O", "^has_journal,^resize_inode", "-e", "continue", image, size)
		run("mount", "-o", "loop,noinit_itable,X-mount.mkdir", image, dir)
		t.Cleanup(func() { detach(dir) })
	}
	// The device fails while its file is immutable. Only ext4 applies that flag to an open file.
	outer := filepath.Join(t.TempDir(), "outer")
	mount(outer+".img", "17G", outer)
	mount(outer+"/disk", "16G", dir)
	open := func(name string) *os.File {
		f, err := os.Open(name)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = f.Close() })
		return f
	}
	d := &FaultyDisk{t: t, root: open(dir), image: open(outer + "/disk")}
	t.Cleanup(d.Repair)
	return d
}

// Fail makes the device return EIO for writes until Repair. As with a real one, programs learn that when they sync.
func (d *FaultyDisk) Fail() {
	_ = unix.Syncfs(int(d.root.Fd())) // it reports the errors of an earlier Fail
	d.setFlags(flagImmutable)
}

// Hang blocks every write until Repair.
func (d *FaultyDisk) Hang() { d.check(unix.IoctlSetInt(int(d.root.Fd()), ioctlFreeze, 0)) }

// Destroy makes reads and writes return EIO, also of cached files. Repair does not undo it.
func (d *FaultyDisk) Destroy() {
	d.check(unix.IoctlSetPointerInt(int(d.root.Fd()), ioctlShutdown, shutdownNoFlush))
}

// Repair ends Fail and Hang.
func (d *FaultyDisk) Repair() {
	d.setFlags(0)
	_ = unix.IoctlSetInt(int(d.root.Fd()), ioctlThaw, 0) // it fails unless the disk hangs
}

func (d *FaultyDisk) setFlags(flags int) {
	d.check(unix.IoctlSetPointerInt(int(d.image.Fd()), unix.FS_IOC_SETFLAGS, flagExtents|flags))
}

func (d *FaultyDisk) check(err error) {
	if err != nil {
		d.t.Errorf("faulty disk: %v", err)
	}
}

package dirlock

import (
	"errors"
	"testing"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"

	"skerry.internal/internal/testkit/suitetest"
)

func TestAKnownLocalFileSystemNeedsNoLease(t *testing.T) {
	if got := must(mountOf("/dev/shm")); got != (mount{}) {
		t.Errorf("a tmpfs is %+v", got)
	}
}

// Each FUSE mount has its own locks, as two hosts do on some shared file systems.
//
//skerry:test slow
func TestAnUnknownFileSystemHasOneOwner(t *testing.T) {
	shared := t.TempDir()
	mounted := func() string {
		dir, options := t.TempDir(), fuse.MountOptions{Name: "vendorfs", DirectMountStrict: true}
		server, err := fs.Mount(dir, must(fs.NewLoopbackRoot(shared)), &fs.Options{MountOptions: options})
		suitetest.Require(t, "a FUSE mount", err)
		t.Cleanup(func() { _ = server.Unmount() })
		return dir
	}
	first, second := mounted(), mounted()
	owner := must(Acquire(first))
	defer owner.Close()
	other, err := Acquire(second)
	_ = other.Close()
	if _, held := errors.AsType[*HeldError](err); !held {
		t.Fatalf("the second owner got %v", err)
	}
	_ = owner.Close()
	_ = must(Acquire(second)).Close()
}

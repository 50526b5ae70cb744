package safelink

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
	"pgregory.net/rapid"

	"skerry.internal/internal/testkit/suitetest"
)

func must(t interface{ Fatal(...any) }, errs ...error) {
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// publicDir returns a directory that all users can reach.
func publicDir(t *testing.T) string {
	dir, err := os.MkdirTemp("/tmp", "safelink")
	must(t, err, os.Chmod(dir, 0o755))
	t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

func opens(fd int, err error) bool {
	unix.Close(fd)
	return err == nil
}

func TestI7ALinkLeadsOnlyToWhatAllCanRead(t *testing.T) {
	dir := publicDir(t)
	t.Chdir(dir)
	must(t, os.Mkdir("closed", 0o700), os.WriteFile("closed/file", nil, 0o644), os.WriteFile("private", nil, 0o600), os.WriteFile("public", nil, 0o644))
	memory, err := unix.MemfdCreate("own", 0)
	must(t, err)
	defer unix.Close(memory)
	closed, err := os.Open("closed")
	must(t, err)
	defer closed.Close()
	for target, want := range map[string]bool{"public": true, dir + "/public": true, "private": false, "closed/file": false, "closed/../public": false,
		fmt.Sprint("/proc/self/fd/", memory): false, fmt.Sprintf("/proc/self/fd/%d/file", closed.Fd()): false, "/proc/self/maps": false} {
		must(t, os.Symlink(target, "link"))
		if !opens(unix.Open("link", unix.O_RDONLY, 0)) {
			t.Errorf("the kernel does not follow a link to %s", target)
		}
		if got := opens(Open(dir + "/link")); got != want {
			t.Errorf("a link to %s: opened is %t", target, got)
		}
		must(t, os.Remove("link"))
	}
	if !opens(Open(dir+"/private")) || !opens(Open(dir+"/closed/file")) {
		t.Error("a path without a link is refused")
	}
}

func TestI7ALinkLeadsOnlyToItsOwnersDirectory(t *testing.T) {
	dir := publicDir(t)
	t.Chdir(dir)
	must(t, os.Mkdir("roots", 0o755), os.Mkdir("anns", 0o755))
	suitetest.Require(t, "root", os.Chown("anns", 1000, 1000))
	for _, c := range []struct {
		owner  int
		target string
		want   bool
	}{{0, "roots", true}, {1000, "anns", true}, {1000, "roots", false}, {0, "anns", false}} {
		must(t, os.Symlink(c.target, "link"), os.Lchown("link", c.owner, 0))
		opened := opens(OpenDir(dir+"/link", 0))
		opens(OpenDir(dir+"/link/new", 0o755))
		if created := os.Remove(c.target+"/new") == nil; opened != c.want || created != c.want {
			t.Errorf("%+v: opened is %t, and created %t", c, opened, created)
		}
		must(t, os.Remove("link"))
	}
}

// The kernel is the model for a tree of one owner that all users can read.
func TestOrdinaryLinksLeadWhereTheKernelsDo(t *testing.T) {
	top := publicDir(t)
	rapid.Check(t, func(t *rapid.T) {
		dir := top + "/tree"
		must(t, os.RemoveAll(dir), os.MkdirAll(dir+"/d/d", 0o755), os.WriteFile(dir+"/f", nil, 0o644), os.WriteFile(dir+"/d/f", nil, 0o644))
		paths := rapid.Custom(func(t *rapid.T) string {
			return strings.Join(rapid.SliceOfN(rapid.SampledFrom([]string{"d", "f", "a", "b", ".", ".."}), 1, 3).Draw(t, "parts"), "/")
		})
		for _, name := range []string{"a", "b", "d/a", "d/d/b"} {
			start := rapid.SampledFrom([]string{"", dir + "/"}).Draw(t, "start")
			must(t, os.Symlink(start+paths.Draw(t, "target"), filepath.Join(dir, name)))
		}
		name := dir + "/" + paths.Draw(t, "name")
		var want, got unix.Stat_t
		wantErr := unix.Stat(name, &want)
		fd, err := Open(name)
		if err == nil {
			must(t, unix.Fstat(fd, &got), unix.Close(fd))
		}
		if !errors.Is(err, wantErr) || got.Ino != want.Ino {
			t.Fatalf("inode %d and %v, want %d and %v", got.Ino, err, want.Ino, wantErr)
		}
	})
}

package sandboxinit

import (
	"errors"
	"os"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"
)

// Each change stands for one that a running instance makes after its path was checked.
func TestI7ReplacedMountPointsAreRefused(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"/source", "/point", "/other"} {
		if err := os.Mkdir(dir+name, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Symlink("other", dir+"/link"); err != nil {
		t.Fatal(err)
	}
	inOwnMounts(t, func() {
		if err := mountAt(dir+"/source", dir+"/point", "", unix.MS_BIND, ""); err != nil {
			t.Errorf("a directory: %v", err)
		}
		if err := mountAt(dir+"/source", dir+"/link", "", unix.MS_BIND, ""); !errors.Is(err, errPointReplaced) {
			t.Errorf("a link in its place: %v", err)
		}
		for name, want := range map[string]error{"/point": nil, "/other": errPointReplaced, "/link": errPointReplaced} {
			f, err := openBind(dir+"/source", dir+name)
			if f.Close(); !errors.Is(err, want) {
				t.Errorf("the bind at %s: %v", name, err)
			}
		}
	})
}

func inOwnMounts(t *testing.T, run func()) {
	t.Helper()
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // it ends with the goroutine
		err := unix.Unshare(unix.CLONE_NEWNS)
		if err == nil {
			err = unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, "")
		}
		if err == nil {
			err = unix.Chdir("/")
		}
		if err == nil {
			run()
		}
		done <- err
	}()
	if err := <-done; err != nil {
		t.Skipf("no mount namespace: %v", err)
	}
}

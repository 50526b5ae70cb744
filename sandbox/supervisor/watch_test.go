package supervisor

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/testkit/waittest"
	"skerry.internal/sandbox/sandboxtest"
	"skerry.internal/sandbox/supervisor/internal/execdir"
)

// exhaustInotify takes every inotify instance that the user may have, as many
// followers of logs would.
func exhaustInotify(t *testing.T) {
	t.Helper()
	for range 1 << 14 {
		fd, err := unix.InotifyInit1(unix.IN_CLOEXEC)
		if errors.Is(err, unix.EMFILE) {
			return
		}
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { unix.Close(fd) })
	}
	t.Skip("this host allows more inotify instances than the test takes")
}

// Without inotify a follower still gets each byte and its end, and a waiter the
// verdict, not an error that would be taken for a lost execution.
func TestF14FollowAndWaitWithoutInotify(t *testing.T) {
	if os.Getuid() == 0 { // the limit is per user, and root's other processes need inotify
		sandboxtest.AsOrdinaryUser(t, shimBinary, "^"+t.Name()+"$")
		return
	}
	f := newFixture(t, "/bin/sh", "-c", "echo one; sleep 0.5; echo two")
	started := f.start(t)
	exhaustInotify(t)
	attached := &Handle{dir: started.Dir()} // as found after a restart
	ctx, cancel := context.WithTimeout(t.Context(), waittest.Limit(t))
	defer cancel()
	var got []byte
	for page, err := range OpenLog(f.dir).Follow(ctx, 0) {
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range page.Records {
			got = append(got, r.Data...)
		}
	}
	if string(got) != "one\ntwo\n" {
		t.Fatalf("followed %q", got)
	}
	exit, err := attached.Wait(ctx)
	if err != nil || exit.Kind != KindExited {
		t.Fatalf("%+v %v", exit, err)
	}
}

// A daemon without a free descriptor must not take a running execution for lost.
func TestWaitOutlastsALackOfDescriptors(t *testing.T) {
	f := newFixture(t, "/bin/sh", "-c", "touch up; sleep 0.6; exit 3")
	attached := &Handle{dir: f.start(t).Dir()} // as found after a restart
	f.waitForFile(t, "up")
	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &limit); err != nil {
		t.Fatal(err)
	}
	none := unix.Rlimit{Cur: 0, Max: limit.Max}
	if err := unix.Setrlimit(unix.RLIMIT_NOFILE, &none); err != nil {
		t.Fatal(err)
	}
	restore := func() {
		if err := unix.Setrlimit(unix.RLIMIT_NOFILE, &limit); err != nil {
			t.Error(err)
		}
	}
	timer := time.AfterFunc(300*time.Millisecond, restore)
	defer timer.Stop()
	ctx := waittest.Context(t)
	exit, err := attached.Wait(ctx)
	restore()
	if err != nil || exit.Kind != KindExited || *exit.Code != 3 {
		t.Fatalf("%+v %v", exit, err)
	}
}

func TestWaitNoticesAnUnlockWithoutAnEvent(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	lock, err := os.Create(filepath.Join(dir, execdir.SpecFile))
	if err != nil {
		t.Fatal(err)
	}
	defer lock.Close()
	fd := int(lock.Fd())
	if err := unix.Flock(fd, unix.LOCK_EX); err != nil || !errors.Is(execdir.ProbeLock(dir), execdir.ErrLocked) {
		t.Fatal("not locked: ", err)
	}
	time.AfterFunc(200*time.Millisecond, func() { _ = unix.Flock(fd, unix.LOCK_UN) })
	ctx := waittest.Context(t)
	if err := awaitUnlock(ctx, dir); err != nil {
		t.Error(err)
	}
}

func TestWaitersShareOneInotifyInstance(t *testing.T) {
	count := func() (n int) {
		links, _ := filepath.Glob("/proc/self/fd/*")
		for _, link := range links {
			if target, _ := os.Readlink(link); target == "anon_inode:inotify" {
				n++
			}
		}
		return n
	}
	dir, before := t.TempDir(), count()
	var waits []func(context.Context) error
	for i := range 20 {
		w, err := execdir.NewWatch(execdir.WatchOn{Dir: dir, Mask: unix.IN_CREATE})
		if err != nil {
			t.Fatal(err)
		}
		defer w.Close()
		if i == 5 {
			w.Close() // the others keep the directory's watch
		} else {
			waits = append(waits, w.Wait)
		}
	}
	if n := count() - before; n > 1 {
		t.Errorf("%d inotify instances", n)
	}
	if err := os.Mkdir(dir+"/new", 0o700); err != nil {
		t.Fatal(err)
	}
	// Without the event, each would wait for two seconds, and the last for longer than this.
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	for _, wait := range waits {
		if err := wait(ctx); err != nil {
			t.Fatal(err)
		}
	}
}

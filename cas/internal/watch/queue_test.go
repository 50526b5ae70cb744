package watch

import (
	"fmt"
	"hash/maphash"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/testkit/suitetest"
)

func TestFanotifyReportsOverflow(t *testing.T) {
	// A file system of its own keeps the events from other tests.
	path := t.TempDir()
	suitetest.Require(t, "root to mount", unix.Mount("none", path, "tmpfs", 0, ""))
	defer func() { _ = unix.Unmount(path, unix.MNT_DETACH) }()
	q, err := Fanotify()
	if err != nil {
		t.Skip("needs fanotify:", err)
	}
	defer q.Close()
	dir, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	tree, err := q.NewTree(int(dir.Fd()))
	if err != nil {
		t.Skip("needs fanotify on tmpfs:", err)
	}
	size := 16384
	if text, err := os.ReadFile("/proc/sys/fs/fanotify/max_queued_events"); err == nil {
		_, _ = fmt.Sscan(string(text), &size)
	}
	resume := q.Pause()
	for i := 0; i <= size && err == nil; i++ {
		err = os.WriteFile(fmt.Sprint(path, "/", i), nil, 0o600)
	}
	resume()
	for _, want := range []bool{false, true} {
		if _, complete := tree.Take(); err != nil || complete != want {
			t.Errorf("complete = %v, want %v (%v)", complete, want, err)
		}
	}
}

// FuzzParse checks that a truncated event counts as a loss.
func FuzzParse(f *testing.F) {
	f.Add(make([]byte, unix.SizeofInotifyEvent))
	f.Add([]byte{0: 52, 4: unix.FANOTIFY_METADATA_VERSION, 24: unix.FAN_EVENT_INFO_TYPE_FID, 36: 8, 51: 1})
	f.Fuzz(func(t *testing.T, events []byte) {
		for _, b := range []backend{inotify{}, fanotify{seed: maphash.MakeSeed()}} {
			if b.parse(events, func(Key, bool) {}) && len(events) > 0 && b.parse(events[:len(events)-1], func(Key, bool) {}) {
				t.Errorf("%T accepted a truncated event", b)
			}
		}
	})
}

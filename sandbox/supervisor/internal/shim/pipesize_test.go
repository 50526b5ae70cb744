package shim

import (
	"os"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/wire"
)

func TestOnlyQuietPipesShrink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var pipe [2]int
		if err := unix.Pipe2(pipe[:], unix.O_CLOEXEC|unix.O_NONBLOCK); err != nil {
			t.Fatal(err)
		}
		defer unix.Close(pipe[0])
		defer unix.Close(pipe[1])
		s := newPipeSize(&wire.Spec{})
		after := func(d time.Duration, pages int, wakes bool) {
			t.Helper()
			time.Sleep(d)
			timeout := s.settle(pipe[0])
			if size, _ := unix.FcntlInt(uintptr(pipe[0]), unix.F_GETPIPE_SZ, 0); size != pages*os.Getpagesize() || timeout > 0 != wakes {
				t.Fatalf("%d bytes, timeout %d", size, timeout)
			}
		}
		after(time.Hour, wire.FullPipe, false)
		s = newPipeSize(&wire.Spec{SmallPipes: true})
		after(quietAfter/2, wire.FullPipe, true)
		s.read(pipe[0], 80)
		after(quietAfter/2, wire.SmallPipe, false)
		s.read(pipe[0], busyRead)
		after(0, wire.FullPipe, true)
		unread := make([]byte, 3*os.Getpagesize())
		unix.Write(pipe[1], unread)
		after(quietAfter, wire.FullPipe, true)
		unix.Read(pipe[0], unread)
		after(0, wire.SmallPipe, false)
	})
}

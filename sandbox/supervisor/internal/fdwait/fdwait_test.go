package fdwait

import (
	"errors"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func pipe(t *testing.T) (ends [2]int) {
	t.Helper()
	if err := unix.Pipe2(ends[:], unix.O_CLOEXEC); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		unix.Close(ends[0])
		unix.Close(ends[1])
	})
	return ends
}

func TestPoll(t *testing.T) {
	parking := New()
	if parking == nil {
		t.Fatal("the runtime's poller has refused an epoll instance")
	}
	defer parking.Close()
	for name, w := range map[string]*Waiter{"parking": parking, "blocking": nil} {
		t.Run(name, func(t *testing.T) {
			first, second := pipe(t), pipe(t)
			fds := []unix.PollFd{{Fd: -1}, {Fd: int32(first[0]), Events: unix.POLLIN}}
			want := func(what string, deadline time.Time, events int16) {
				t.Helper()
				err := w.Poll(fds, deadline)
				for errors.Is(err, unix.EINTR) {
					err = w.Poll(fds, deadline)
				}
				if err != nil || fds[0].Revents != 0 || fds[1].Revents != events {
					t.Fatalf("%s: %+v, %v", what, fds, err)
				}
			}
			writeSoon := func(fd int) { time.AfterFunc(time.Millisecond, func() { _, _ = unix.Write(fd, []byte{0}) }) }
			want("a deadline", time.Now().Add(time.Millisecond), 0)
			writeSoon(first[1])
			want("an event after a deadline has passed", time.Time{}, unix.POLLIN)
			want("an event that was not consumed", time.Time{}, unix.POLLIN)
			want("an event and a deadline", time.Now().Add(-time.Second), unix.POLLIN)
			fds[1].Fd = int32(second[0])
			want("a descriptor that is no longer listed", time.Now().Add(time.Millisecond), 0)
			writeSoon(second[1])
			want("the descriptor in its place", time.Time{}, unix.POLLIN)
			fds[1] = unix.PollFd{Fd: int32(first[1])}
			want("no event of interest", time.Now().Add(time.Millisecond), 0)
			fds[1].Events = unix.POLLOUT
			want("another interest", time.Time{}, unix.POLLOUT)
		})
	}
}

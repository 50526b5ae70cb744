// Package fdwait is poll(2) for a goroutine that should wait without a thread.
//
// The shim and init run Go code on one thread at a time. A goroutine that blocks in a system call
// delays the others until the runtime notices and wakes another thread. An instance would pay for
// that several times in each command.
package fdwait

import (
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Waiter waits in the runtime's poller, for an epoll instance that has the caller's descriptors.
// Those keep their blocking mode. A nil Waiter blocks its thread instead. It is not safe for concurrent use.
type Waiter struct {
	epoll *os.File
	fd    int
	raw   syscall.RawConn
	// watched is the list of the last wait, without results.
	watched  []unix.PollFd
	deadline time.Time
}

// New returns nil if the process is out of descriptors or memory.
func New() *Waiter {
	fd, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return nil
	}
	_ = unix.SetNonblock(fd, true) // the descriptor is valid
	w := &Waiter{epoll: os.NewFile(uintptr(fd), "epoll"), fd: fd}
	w.raw, _ = w.epoll.SyscallConn()                 // the file is not nil
	if w.epoll.SetReadDeadline(time.Time{}) != nil { // the runtime's poller has refused it
		w.Close()
		return nil
	}
	return w
}

// Close leaves the caller's descriptors open.
func (w *Waiter) Close() {
	if w != nil {
		_ = w.epoll.Close() // nothing was written
	}
}

// Poll returns when one of fds has an event, or at the deadline unless that is zero. It may
// return EINTR earlier. Between two calls, the number at a place in fds must not come to mean another file.
func (w *Waiter) Poll(fds []unix.PollFd, deadline time.Time) (err error) {
	if w == nil || !w.watch(fds) {
		return block(fds, deadline)
	}
	if !deadline.Equal(w.deadline) {
		w.deadline = deadline
		_ = w.epoll.SetReadDeadline(deadline) // New has tried it
	}
	waitErr := w.raw.Read(func(uintptr) bool {
		var ready int
		ready, err = unix.Ppoll(fds, &unix.Timespec{}, nil)
		return ready != 0 || err != nil
	})
	if waitErr != nil { // after the deadline, this only collects the events
		return block(fds, deadline)
	}
	return err
}

// watch reports whether every event in fds will wake the poller. What it watched earlier may still
// cause a needless check.
func (w *Waiter) watch(fds []unix.PollFd) bool {
	for i, fd := range fds {
		if i == len(w.watched) {
			w.watched = append(w.watched, unix.PollFd{Fd: -1})
		}
		fd.Revents = 0
		if fd.Fd >= 0 && fd != w.watched[i] && w.add(fd) != nil {
			return false
		}
		w.watched[i] = fd
	}
	return true
}

func (w *Waiter) add(fd unix.PollFd) error {
	event := &unix.EpollEvent{Events: uint32(fd.Events)} // both calls use the same bits
	err := unix.EpollCtl(w.fd, unix.EPOLL_CTL_ADD, int(fd.Fd), event)
	if err == unix.EEXIST {
		err = unix.EpollCtl(w.fd, unix.EPOLL_CTL_MOD, int(fd.Fd), event)
	}
	return err
}

func block(fds []unix.PollFd, deadline time.Time) error {
	var timeout *unix.Timespec
	if !deadline.IsZero() {
		timeout = new(unix.NsecToTimespec(max(time.Until(deadline), 0).Nanoseconds()))
	}
	_, err := unix.Ppoll(fds, timeout, nil)
	return err
}

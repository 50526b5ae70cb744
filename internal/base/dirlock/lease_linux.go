package dirlock

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Hosts with different releases must agree on these. The difference between
// killAfter and leaseTime allows for clock skew and for writes in flight.
const (
	renewEvery = time.Second
	killAfter  = 45 * time.Second
	leaseTime  = time.Minute
)

// fence ends an owner that may have been replaced.
type fence interface {
	// arm ends it after d, unless arm or disarm is called first.
	arm(d time.Duration, why string) error
	disarm()
}

// renew gives the token this process's name.
func (l *Lock) renew(from string) error {
	t, began := l.self, time.Now()
	if l.leased {
		t.renewed = began.UnixMilli()
	}
	if err := l.tokens.swap(from, t.name()); err != nil {
		return err
	}
	l.name = t.name()
	if !l.leased {
		return nil
	}
	return l.fence.arm(killAfter-time.Since(began), "cannot renew the lease on "+l.dir+"; check its file system, and start again")
}

func (l *Lock) keep() {
	for {
		select {
		case <-l.stop:
			return
		case <-time.After(renewEvery):
		}
		if l.lost() {
			_ = l.fence.arm(0, l.dir+" was removed or taken over by another host") // does not return
			return
		}
	}
}

func (l *Lock) lost() bool {
	if l.leased {
		return errors.Is(l.renew(l.name), fs.ErrNotExist)
	}
	// A file server drops the locks of a host that it cannot reach.
	names, _ := l.tokens.list()
	return len(names) > 0 && !slices.Contains(names, l.name)
}

// killTimer is a POSIX timer that sends SIGKILL. Children do not inherit it.
type killTimer struct {
	id      int32
	warning *time.Timer // nil until the timer exists
}

func (k *killTimer) arm(d time.Duration, why string) error {
	warn := func() { fmt.Fprintln(os.Stderr, "about to exit:", why) }
	if d <= 0 {
		time.AfterFunc(100*time.Millisecond, func() { os.Exit(1) }) // the log may block
		warn()
		os.Exit(1)
	}
	if k.warning == nil {
		event := struct { // struct sigevent, with SIGEV_SIGNAL
			_      uintptr
			signal int32
			_      [14]int32
		}{signal: int32(unix.SIGKILL)}
		if _, _, errno := unix.Syscall(unix.SYS_TIMER_CREATE, unix.CLOCK_BOOTTIME, uintptr(unsafe.Pointer(&event)), uintptr(unsafe.Pointer(&k.id))); errno != 0 {
			return os.NewSyscallError("timer_create", errno)
		}
		k.warning = time.AfterFunc(d, warn)
	}
	k.warning.Reset(d - renewEvery)
	spec := unix.ItimerSpec{Value: unix.NsecToTimespec(int64(d))}
	if _, _, errno := unix.Syscall6(unix.SYS_TIMER_SETTIME, uintptr(k.id), 0, uintptr(unsafe.Pointer(&spec)), 0, 0, 0); errno != 0 {
		return os.NewSyscallError("timer_settime", errno)
	}
	return nil
}

func (k *killTimer) disarm() {
	if k.warning != nil {
		k.warning.Stop()
		_, _, _ = unix.Syscall(unix.SYS_TIMER_DELETE, uintptr(k.id), 0, 0)
	}
}

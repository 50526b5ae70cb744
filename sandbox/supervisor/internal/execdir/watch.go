package execdir

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// watch waits for changes in directories by inotify. Events are wake-ups only:
// the waiter looks at the files themselves. Where the kernel gives no inotify
// instance, of which a user has only 128 by default, it looks now and then: any
// number of followers is served, the late ones a little later.
type watch struct {
	f *os.File // nil: no instance was to be had
}

// BlindInterval is how often a watch without inotify lets its waiter look.
const BlindInterval = 100 * time.Millisecond

type WatchOn struct {
	Dir  string
	Mask uint32
}

func NewWatch(on ...WatchOn) (*watch, error) {
	fd, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
	if exhausted(err) {
		return &watch{}, nil
	}
	if err != nil {
		return nil, fmt.Errorf("watch: %w", err)
	}
	w := &watch{f: os.NewFile(uintptr(fd), "inotify")}
	for _, o := range on {
		_, err := unix.InotifyAddWatch(fd, o.Dir, o.Mask)
		if err == nil {
			continue
		}
		w.Close()
		if exhausted(err) {
			return &watch{}, nil
		}
		return nil, fmt.Errorf("watch %s: %w", o.Dir, err)
	}
	return w, nil
}

// exhausted says that instances, descriptors or watches (ENOSPC) are used up.
func exhausted(err error) bool { return Scarce(err) || errors.Is(err, unix.ENOSPC) }

// Scarce says that the daemon or the host is out of descriptors or memory.
func Scarce(err error) bool {
	return errors.Is(err, unix.EMFILE) || errors.Is(err, unix.ENFILE) || errors.Is(err, unix.ENOMEM)
}

// recheckInterval limits a wait. Linux reports a close before it releases the
// file's lock, so a waiter can still find the lock held after the last event.
const recheckInterval = 2 * time.Second

// Wait returns after at least one event since the last call, after
// recheckInterval, or with ctx's error.
func (w *watch) Wait(ctx context.Context) error {
	if w.f == nil {
		return Pause(ctx, BlindInterval)
	}
	// Closing is the wake-up: the watch is of no use after its context.
	stop := context.AfterFunc(ctx, func() { w.f.Close() })
	defer stop()
	buf := make([]byte, 4096)
	_ = w.f.SetReadDeadline(time.Now().Add(recheckInterval)) // fails only if Read does
	_, err := w.f.Read(buf)
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		return fmt.Errorf("watch: %w", err)
	}
	return nil
}

// Pause returns after d, or with ctx's error.
func Pause(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Close does not wait for the kernel, which takes milliseconds to release the watches.
func (w *watch) Close() {
	if w.f != nil {
		go w.f.Close()
	}
}

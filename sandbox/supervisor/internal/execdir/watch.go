package execdir

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sys/unix"
)

// watch waits for changes in directories by inotify. Events are wake-ups only:
// the waiter looks at the files themselves. If the kernel refuses to watch, the
// waiter looks every BlindInterval.
type watch struct {
	woken chan struct{} // nil without inotify
	// descriptors belongs to the notifier.
	descriptors []int32
}

// BlindInterval is how often a watch without inotify lets its waiter look.
const BlindInterval = 100 * time.Millisecond

type WatchOn struct {
	Dir  string
	Mask uint32
}

func NewWatch(on ...WatchOn) (*watch, error) {
	w := &watch{woken: make(chan struct{}, 1)}
	for _, o := range on {
		err := events.add(w, o)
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
	if w.woken == nil {
		return Pause(ctx, BlindInterval)
	}
	select {
	case <-w.woken:
	case <-time.After(recheckInterval):
	case <-ctx.Done():
	}
	return context.Cause(ctx)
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

// Close may be repeated.
func (w *watch) Close() { events.remove(w) }

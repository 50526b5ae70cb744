package cleaners

import (
	"encoding/binary"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

const (
	watchMask = unix.IN_DELETE | unix.IN_MOVED_FROM | unix.IN_MOVE_SELF | unix.IN_ONLYDIR | unix.IN_DONT_FOLLOW
	// watchShare divides the user's watches, most of which are for workspaces and other programs.
	watchShare = 4
)

// Watcher is the inotify instance of some Trees. The zero value is ready.
type Watcher struct {
	mu     sync.Mutex
	opened bool
	// limit is 0 if there is no instance.
	fd, limit int
	seals     map[int][]*Seal // by watch
	events    [4096]byte
}

// open needs mu.
func (w *Watcher) open() {
	w.opened = true
	text, _ := os.ReadFile("/proc/sys/fs/inotify/max_user_watches")
	most, _ := strconv.Atoi(strings.TrimSpace(string(text)))
	if fd, err := unix.InotifyInit1(unix.IN_NONBLOCK | unix.IN_CLOEXEC); err == nil {
		w.fd, w.limit, w.seals = fd, max(most/watchShare, 1), map[int][]*Seal{}
	}
}

// Close ends all watches. Its Trees continue without them.
func (w *Watcher) Close() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.limit > 0 {
		w.breakAll()
		_ = unix.Close(w.fd)
	}
	w.opened, w.limit, w.seals = true, 0, nil
}

// Crowded reports whether unused Trees should Rest.
func (w *Watcher) Crowded() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.seals) > w.limit/2
}

func (w *Watcher) add(s *Seal, dir string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.opened {
		w.open()
	}
	if len(w.seals) >= w.limit {
		return false
	}
	watch, err := unix.InotifyAddWatch(w.fd, dir, watchMask)
	if err != nil {
		return false
	}
	w.seals[watch], s.watches = append(w.seals[watch], s), append(s.watches, watch)
	return true
}

func (w *Watcher) remove(s *Seal) {
	for part := range slices.Chunk(s.watches, 256) {
		w.mu.Lock()
		for _, watch := range part {
			if others := slices.DeleteFunc(w.seals[watch], func(o *Seal) bool { return o == s }); len(others) > 0 {
				w.seals[watch] = others
			} else if w.limit > 0 {
				delete(w.seals, watch)
				_, _ = unix.InotifyRmWatch(w.fd, uint32(watch)) // it ended with its directory
			}
		}
		w.drain() // each removal is an event, and the queue must not overflow
		w.mu.Unlock()
	}
}

// notified reports whether s has had an event.
func (w *Watcher) notified(s *Seal) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.drain()
	return s.notified
}

// drain needs mu.
func (w *Watcher) drain() {
	for w.limit > 0 {
		n, err := unix.Read(w.fd, w.events[:])
		if err != nil {
			return
		}
		for rest := w.events[:n]; len(rest) > 0; rest = rest[unix.SizeofInotifyEvent+binary.NativeEndian.Uint32(rest[12:]):] {
			if binary.NativeEndian.Uint32(rest[4:])&unix.IN_Q_OVERFLOW != 0 {
				w.breakAll()
			}
			for _, s := range w.seals[int(binary.NativeEndian.Uint32(rest))] {
				s.notified = true
			}
		}
	}
}

func (w *Watcher) breakAll() {
	for _, seals := range w.seals {
		for _, s := range seals {
			s.notified = true
		}
	}
}

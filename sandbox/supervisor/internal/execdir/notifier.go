package execdir

import (
	"encoding/binary"
	"os"
	"sync"

	"golang.org/x/sys/unix"
)

// notifier is the one inotify instance of all watches in a process. A user has only 128 by
// default, which a daemon that is not root shares with its sandboxes.
type notifier struct {
	mu sync.Mutex
	// file is open while there are watches. fd is its descriptor.
	file *os.File
	fd   int
	// masks has the events that each watch wants, by watch descriptor.
	masks map[int32]map[*watch]uint32
}

var events notifier

func (n *notifier) add(w *watch, on WatchOn) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.file == nil {
		fd, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
		if err != nil {
			return err
		}
		n.file, n.fd, n.masks = os.NewFile(uintptr(fd), "inotify"), fd, map[int32]map[*watch]uint32{}
		go n.read(n.file)
	}
	id, err := unix.InotifyAddWatch(n.fd, on.Dir, on.Mask|unix.IN_MASK_ADD)
	if err != nil {
		n.closeIfUnused()
		return err
	}
	wd := int32(id)
	if n.masks[wd] == nil {
		n.masks[wd] = map[*watch]uint32{}
	}
	n.masks[wd][w] |= on.Mask
	w.descriptors = append(w.descriptors, wd)
	return nil
}

func (n *notifier) remove(w *watch) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, wd := range w.descriptors {
		delete(n.masks[wd], w)
		if len(n.masks[wd]) == 0 {
			delete(n.masks, wd)
			_, _ = unix.InotifyRmWatch(n.fd, uint32(wd)) // a deleted directory has no watch left
		}
	}
	w.descriptors = nil
	n.closeIfUnused()
}

// closeIfUnused does not wait for the kernel, which takes milliseconds to release an instance.
func (n *notifier) closeIfUnused() {
	if n.file != nil && len(n.masks) == 0 {
		go n.file.Close()
		n.file = nil
	}
}

// read wakes the watches until the file is closed.
func (n *notifier) read(file *os.File) {
	for buf := make([]byte, 4096); ; {
		size, err := file.Read(buf)
		if err != nil {
			return
		}
		n.mu.Lock()
		for event := buf[:size]; len(event) >= unix.SizeofInotifyEvent && n.file == file; {
			n.wake(int32(binary.NativeEndian.Uint32(event)), binary.NativeEndian.Uint32(event[4:]))
			event = event[min(unix.SizeofInotifyEvent+int(binary.NativeEndian.Uint32(event[12:])), len(event)):]
		}
		n.mu.Unlock()
	}
}

// wake ignores an overflow, because every wait ends after recheckInterval.
func (n *notifier) wake(wd int32, mask uint32) {
	for w, wanted := range n.masks[wd] {
		if mask&(wanted|unix.IN_IGNORED) == 0 {
			continue
		}
		select {
		case w.woken <- struct{}{}:
		default:
		}
	}
}

package watch

import (
	"encoding/binary"
	"errors"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// inotify has one watch per inode. A key is a watch descriptor.
type inotify struct{ fd int }

const nameEvents = unix.IN_CREATE | unix.IN_DELETE | unix.IN_MOVE

// Inotify opens a queue that needs no privileges and watches at most limit inodes.
// With 0, it leaves half of the user's watches to other programs.
func Inotify(limit int) (*Queue, error) {
	if limit == 0 {
		text, err := os.ReadFile("/proc/sys/fs/inotify/max_user_watches")
		if err == nil {
			limit, err = strconv.Atoi(strings.TrimSpace(string(text)))
		}
		if err != nil {
			return nil, err
		}
		limit /= 2
	}
	fd, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
	if err != nil {
		return nil, os.NewSyscallError("inotify_init1", err)
	}
	return newQueue(inotify{fd}, fd, limit)
}

func (inotify) cover(int) error { return nil }

func (n inotify) add(dir int, name string) (Key, error) {
	// Without IN_MASK_ADD, the kernel briefly clears the mask of an existing watch.
	mask := uint32(nameEvents | unix.IN_MODIFY | unix.IN_ATTRIB | unix.IN_CLOSE_WRITE | unix.IN_MOVE_SELF | unix.IN_DELETE_SELF | unix.IN_MASK_ADD)
	path := "/proc/self/fd/" + strconv.Itoa(dir)
	if name != "" {
		path, mask = path+"/"+name, mask|unix.IN_DONT_FOLLOW
	}
	wd, err := unix.InotifyAddWatch(n.fd, path, mask)
	if errors.Is(err, unix.ENOSPC) {
		return 0, ErrLimit
	}
	return Key(wd), err
}

func (n inotify) remove(k Key) {
	_, _ = unix.InotifyRmWatch(n.fd, uint32(k)) // a deleted inode has no watch left
}

func (inotify) parse(events []byte, changed func(Key, bool)) bool {
	for len(events) >= unix.SizeofInotifyEvent {
		mask, nameSize := binary.NativeEndian.Uint32(events[4:]), int(binary.NativeEndian.Uint32(events[12:]))
		size := unix.SizeofInotifyEvent + nameSize
		if mask&unix.IN_Q_OVERFLOW != 0 || size > len(events) {
			return false
		}
		if nameSize == 0 || mask&nameEvents != 0 { // a child's own watch reports the rest
			changed(Key(binary.NativeEndian.Uint32(events)), mask == unix.IN_MOVE_SELF)
		}
		events = events[size:]
	}
	return len(events) == 0
}

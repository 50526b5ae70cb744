package watch

import (
	"encoding/binary"
	"hash/maphash"
	"math"
	"os"

	"golang.org/x/sys/unix"
)

// fanotify receives the events of whole file systems, so the kernel keeps no state
// per inode. A key is the hash of a file handle.
type fanotify struct {
	fd   int
	seed maphash.Seed
}

// Fanotify opens a queue whose trees need Linux 5.1 and CAP_SYS_ADMIN.
func Fanotify() (*Queue, error) {
	fd, err := unix.FanotifyInit(unix.FAN_CLASS_NOTIF|unix.FAN_REPORT_FID|unix.FAN_CLOEXEC|unix.FAN_NONBLOCK, unix.O_RDONLY)
	if err != nil {
		return nil, os.NewSyscallError("fanotify_init", err)
	}
	return newQueue(fanotify{fd, maphash.MakeSeed()}, fd, math.MaxInt)
}

func (f fanotify) cover(dir int) error {
	const events = unix.FAN_MODIFY | unix.FAN_ATTRIB | unix.FAN_CLOSE_WRITE | unix.FAN_CREATE | unix.FAN_DELETE |
		unix.FAN_MOVE | unix.FAN_MOVE_SELF | unix.FAN_DELETE_SELF | unix.FAN_ONDIR
	return os.NewSyscallError("fanotify_mark", unix.FanotifyMark(f.fd, unix.FAN_MARK_ADD|unix.FAN_MARK_FILESYSTEM, events, dir, "."))
}

func (f fanotify) add(dir int, name string) (Key, error) {
	handle, _, err := unix.NameToHandleAt(dir, name, unix.AT_EMPTY_PATH)
	if err != nil {
		return 0, err
	}
	return Key(maphash.Bytes(f.seed, handle.Bytes())), nil
}

func (fanotify) remove(Key) {}

func (f fanotify) parse(events []byte, changed func(Key, bool)) bool {
	// Offsets in fanotify_event_metadata followed by fanotify_event_info_fid. An
	// overflow event has only the former.
	const version, mask, infoType, handleSize, handle = 4, 8, 24, 36, 44
	for len(events) >= handle {
		size := int(binary.NativeEndian.Uint32(events))
		end := handle + int(binary.NativeEndian.Uint32(events[handleSize:]))
		if size > len(events) || end > size || end <= handle ||
			events[version] != unix.FANOTIFY_METADATA_VERSION || events[infoType] != unix.FAN_EVENT_INFO_TYPE_FID {
			return false
		}
		changed(Key(maphash.Bytes(f.seed, events[handle:end])), binary.NativeEndian.Uint64(events[mask:]) == unix.FAN_MOVE_SELF)
		events = events[size:]
	}
	return len(events) == 0
}

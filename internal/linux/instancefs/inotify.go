package instancefs

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"maps"
	"os"
	"path"
	"strings"

	"golang.org/x/sys/unix"
)

// Event is one change below a watched directory.
type Event struct {
	Name, Type string
	File       *File `json:",omitempty"`
}

var eventTypes = []struct {
	mask uint32
	name string
}{
	{unix.IN_CREATE | unix.IN_MOVED_TO, "create"}, {unix.IN_ATTRIB, "chmod"}, {unix.IN_MODIFY, "write"},
	{unix.IN_DELETE | unix.IN_DELETE_SELF, "remove"}, {unix.IN_MOVED_FROM | unix.IN_MOVE_SELF, "rename"},
}

var errOverflow = &Failure{Errno: unix.ENOSPC, Field: "watchId", Message: "the watch has lost events, and has ended", Remedy: "start a new one, and read it more often or watch less"}

// watcher turns inotify's records into lines of Event.
type watcher struct {
	request Request
	inotify int
	// dirs has the relative path of each watch descriptor.
	dirs  map[int32]string
	names describer
	// upload is the temporary name that was last renamed, with the rename's cookie.
	upload string
	cookie uint32

	events  []byte
	failure *Failure
}

func newWatcher(r Request) *watcher {
	w := &watcher{request: r, dirs: map[int32]string{}}
	var err error
	if w.inotify, err = unix.InotifyInit1(unix.IN_NONBLOCK | unix.IN_CLOEXEC); err == nil {
		err = w.add(".", false)
	}
	w.fail(err)
	return w
}

// fail stops watching, unless err is nil.
func (w *watcher) fail(err error) {
	if err == nil || w.failure != nil {
		return
	}
	if w.failure = failureOf(err); w.failure.Errno == unix.EMFILE || w.failure.Errno == unix.ENOSPC && w.failure.Remedy == "" {
		w.failure = &Failure{Errno: unix.ENOSPC, Message: "the runner's limit on inotify is reached",
			Remedy: "end other watches, or ask the operator to raise fs.inotify.max_user_instances and fs.inotify.max_user_watches"}
	}
	unix.Close(w.inotify)
	w.inotify = -1
}

// add watches a directory. What a fresh one contains was made before it had a watch.
func (w *watcher) add(dir string, fresh bool) error {
	mask, full := uint32(unix.IN_ONLYDIR|unix.IN_EXCL_UNLINK), path.Join(w.request.Path, dir)
	for _, t := range eventTypes {
		mask |= t.mask
	}
	if dir != "." {
		mask |= unix.IN_DONT_FOLLOW
	}
	wd, err := unix.InotifyAddWatch(w.inotify, full, mask)
	if err != nil && (dir == "." || errors.Is(err, unix.ENOSPC)) {
		return &os.PathError{Op: "watch", Path: full, Err: err}
	}
	if err != nil { // it is gone, or closed to the user
		return nil //nolint:nilerr // the rest can be watched
	}
	if w.dirs[int32(wd)] = dir; !w.request.Recursive {
		return nil
	}
	entries, _ := os.ReadDir(full)
	for i := 0; err == nil && i < len(entries); i++ {
		name := path.Join(dir, entries[i].Name())
		if fresh && !strings.HasPrefix(entries[i].Name(), uploadPrefix) {
			w.emit(name, unix.IN_CREATE)
			if info, err := entries[i].Info(); err == nil && info.Mode().IsRegular() && info.Size() > 0 {
				w.emit(name, unix.IN_MODIFY)
			}
		}
		if entries[i].IsDir() {
			err = w.add(name, fresh)
		}
	}
	return err
}

// collect reads until nothing is left, or the buffer is full.
func (w *watcher) collect() {
	buf := make([]byte, 16<<10)
	for w.names = (describer{}); w.failure == nil; {
		n, _ := unix.Read(w.inotify, buf)
		if n <= 0 {
			return
		}
		for rest := buf[:n]; len(rest) > 0; {
			field := func(i int) uint32 { return binary.NativeEndian.Uint32(rest[4*i:]) }
			end := unix.SizeofInotifyEvent + field(3)
			w.handle(int32(field(0)), field(1), field(2), unix.ByteSliceToString(rest[unix.SizeofInotifyEvent:end]))
			rest = rest[end:]
		}
	}
}

func (w *watcher) handle(wd int32, mask, cookie uint32, base string) {
	dir, known := w.dirs[wd]
	name := path.Join(dir, base)
	switch {
	case mask&unix.IN_Q_OVERFLOW != 0:
		w.fail(errOverflow)
	case mask&unix.IN_IGNORED != 0:
		delete(w.dirs, wd)
	case !known: // it was moved away
		_, _ = unix.InotifyRmWatch(w.inotify, uint32(wd))
	case base == "" && dir != ".": // its parent reports it
	case strings.HasPrefix(base, uploadPrefix):
		if mask&unix.IN_MOVED_FROM != 0 {
			w.upload, w.cookie = base, cookie
		}
	case mask&unix.IN_MOVED_TO != 0 && cookie == w.cookie && w.upload != "": // as if it had been written in place
		if strings.HasPrefix(w.upload, newUploadPrefix) {
			w.emit(name, unix.IN_CREATE)
		}
		w.emit(name, unix.IN_ATTRIB|unix.IN_MODIFY)
	default:
		w.emit(name, mask)
		if mask&unix.IN_ISDIR != 0 && w.request.Recursive {
			w.follow(name, mask)
		}
	}
}

// follow keeps up with a change of a subdirectory.
func (w *watcher) follow(dir string, mask uint32) {
	switch {
	case mask&(unix.IN_CREATE|unix.IN_MOVED_TO) != 0:
		w.fail(w.add(dir, mask&unix.IN_CREATE != 0))
	case mask&unix.IN_MOVED_FROM != 0:
		maps.DeleteFunc(w.dirs, func(_ int32, name string) bool { return strings.HasPrefix(name+"/", dir+"/") })
	}
}

func (w *watcher) emit(name string, mask uint32) {
	for _, t := range eventTypes {
		if mask&t.mask == 0 || w.failure != nil {
			continue
		}
		e := Event{Name: name, Type: t.name}
		if w.request.Describe && t.name != "remove" && t.name != "rename" {
			if w.names.users == nil {
				w.names = newDescriber()
			}
			full := path.Join(w.request.Path, name)
			e.File, _ = w.names.describe(full, full)
		}
		line, _ := json.Marshal(e) // it fails only for a time after the year 9999
		if w.events = append(append(w.events, line...), '\n'); len(w.events) > MaxOutput {
			w.fail(errOverflow)
		}
	}
}

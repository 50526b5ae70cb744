package bindowner

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/userns"
)

func (s *server) forOwnerChange(q request) replacement {
	uid, gid := uint32(q.args[q.first]), uint32(q.args[q.first+1])
	ownUID, ownGID := q.view.uids.translate(uid), q.view.gids.translate(gid)
	translated := ownUID != uid || ownGID != gid
	if !translated && q.view.uids.isStorable(uid) && q.view.gids.isStorable(gid) {
		return nil
	}
	return func(t *thread) (uint64, unix.Errno) {
		if translated && (!s.owner.HasNamesake() || s.isInBind(t, q)) {
			// A namesake may not give its files away, but may set the ids that they have.
			if errno := q.give(t, ownUID, ownGID); errno != unix.EPERM || !q.view.uids.hasNamed() {
				return 0, errno
			}
		}
		return 0, q.give(t, uid, gid)
	}
}

// isStorable reports whether every file system of the sandbox can store an id.
func (v idView) isStorable(id uint32) bool { return id < userns.Size || id == noID || id == v.actual }

// give makes the call for these ids, less those that the file system cannot store. tar would
// otherwise fail on an archive from a machine with larger ids.
func (q request) give(t *thread, uid, gid uint32) (errno unix.Errno) {
	for _, uid := range q.view.uids.candidates(uid) {
		for _, gid := range q.view.gids.candidates(gid) {
			args := q.args
			args[q.first], args[q.first+1] = uint64(uid), uint64(gid)
			if _, errno = t.call(uint64(q.number), args[:5]...); errno != unix.EINVAL && errno != unix.EOVERFLOW {
				return errno
			}
		}
	}
	return errno
}

func (v idView) candidates(id uint32) []uint32 {
	if v.isStorable(id) {
		return []uint32{id}
	}
	return []uint32{id, noID}
}

// isInBind reports whether the file of a changeOwner is in a bind mount.
func (s *server) isInBind(t *thread, q request) bool {
	name := q.resolve(t)
	for top := range s.owner.Writable {
		top, err := filepath.EvalSymlinks(top)
		if err == nil && strings.HasPrefix(name+"/", top+"/") {
			return true
		}
	}
	return false
}

// resolve returns the file's path, or "".
func (q request) resolve(t *thread) string {
	pathOf := func(fd uint64) string {
		link := fmt.Sprintf("/proc/%d/fd/%d", t.tid, int32(fd))
		if int32(fd) == unix.AT_FDCWD {
			link = fmt.Sprintf("/proc/%d/cwd", t.tid)
		}
		name, _ := os.Readlink(link) // the call itself reports a bad descriptor
		return name
	}
	if q.byDescriptor {
		return pathOf(q.args[0])
	}
	cwd := int64(unix.AT_FDCWD)
	dir, name, follows, mayBeEmpty := uint64(cwd), q.args[0], q.follows, false
	if q.idCall == fchownat {
		dir, name = q.args[0], q.args[1]
		follows, mayBeEmpty = q.args[4]&unix.AT_SYMLINK_NOFOLLOW == 0, q.args[4]&unix.AT_EMPTY_PATH != 0
	}
	flags := uint64(unix.O_PATH | unix.O_CLOEXEC)
	if !follows {
		flags |= unix.O_NOFOLLOW
	}
	fd, errno := t.call(t.numbers().openat, dir, name, flags)
	switch {
	case errno == unix.ENOENT && mayBeEmpty:
		return pathOf(dir)
	case errno != 0:
		return ""
	}
	defer func() { _ = t.do(t.numbers().close, fd) }()
	return pathOf(fd)
}

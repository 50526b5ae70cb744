package dirlock

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// view is a directory as one process sees it.
type view struct {
	mount
	dir      string
	lockFile string
	tokens   tokens
	self     token
}

func newView(dir string) (v view, err error) {
	v = view{dir: dir, lockFile: filepath.Join(dir, LockFile), tokens: tokens(filepath.Join(dir, TokenDir))}
	if v.mount, err = mountOf(dir); err != nil {
		return v, err
	}
	v.self, err = ownToken()
	return v, err
}

// Holder returns the owner of dir, or nil if it has none or does not exist. It takes no lock and
// writes nothing. An owner on a failed host is reported until its lock or lease expires.
func Holder(dir string) (*Owner, error) {
	v, err := newView(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	return v.holder()
}

func (v view) holder() (*Owner, error) {
	locked, err := v.locked()
	if err != nil {
		return nil, err
	}
	names, err := v.tokens.list()
	return v.owner(names, locked), err
}

func (v view) locked() (bool, error) {
	f, err := os.Open(v.lockFile)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	defer f.Close()
	lock := unix.Flock_t{Type: unix.F_RDLCK}
	if err = unix.FcntlFlock(f.Fd(), unix.F_OFD_GETLK, &lock); unsupported(err) {
		return false, nil
	}
	return lock.Type != unix.F_UNLCK, os.NewSyscallError("fcntl", err)
}

func unsupported(err error) bool {
	return errors.Is(err, errors.ErrUnsupported) || errors.Is(err, unix.ENOLCK) || errors.Is(err, unix.EINVAL)
}

func (v view) local(t token) bool { return t.host == v.self.host && t.space == v.self.space }

// owner returns whose token is valid. locked says whether another process has locked LockFile.
func (v view) owner(names []string, locked bool) *Owner {
	for _, name := range names {
		if t, ok := parseToken(name); ok {
			if remedy, valid := v.judge(t, locked); valid {
				return &Owner{Host: t.host, PID: t.pid, Local: v.local(t), Remedy: remedy}
			}
		}
	}
	return nil
}

func (v view) judge(t token, locked bool) (remedy string, valid bool) {
	switch {
	case v.local(t):
		// Without the lock, a local directory is a copy. But an NFS delegation hides a lock from the host's other mounts.
		return "stop it first", (locked || v.shared || t.renewed != 0) && startTime(strconv.Itoa(t.pid)) == t.started
	case t.renewed != 0:
		left := time.Until(time.UnixMilli(t.renewed).Add(leaseTime))
		return fmt.Sprintf("stop it there, or if it has died, try again in %d s", left/time.Second+1), locked || left > 0
	case v.leased:
		return fmt.Sprintf("stop it there, or if it has died, remove %s (this host's mount cannot see that host's locks)", v.tokens), true
	}
	return "stop it there, or if that host is down, try again when the file server has released its locks", locked
}

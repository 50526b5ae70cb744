package dirlock

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// Lock is a held directory.
type Lock struct {
	view
	fence    fence
	file     *os.File
	lockless bool   // the file system refuses locks
	name     string // of the token; "" if it is not ours
	stop     chan struct{}
	keeping  sync.WaitGroup
	closing  sync.Once
}

// Acquire takes dir, which it creates if necessary, or returns a *HeldError.
// On a shared file system, the process is killed if it loses the lock before Close.
func Acquire(dir string) (*Lock, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	v, err := newView(dir)
	if err != nil {
		return nil, err
	}
	return v.acquire(&killTimer{})
}

func (v view) acquire(f fence) (*Lock, error) {
	l := &Lock{view: v, fence: f, stop: make(chan struct{})}
	err := l.lock()
	if err == nil {
		err = l.take()
	}
	switch full := errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT); {
	case full && !l.leased: // A daemon must start to free space. Its other locks protect it.
	case err != nil:
		return nil, errors.Join(err, l.Close())
	case l.shared:
		l.keeping.Go(l.keep)
	}
	return l, nil
}

// lock locks LockFile. It waits a second for a process that is exiting or has no token yet.
func (l *Lock) lock() (err error) {
	if l.file, err = os.OpenFile(l.lockFile, os.O_RDWR|os.O_CREATE, 0o600); err != nil {
		return err
	}
	for range 20 {
		// Unlike flock, this also excludes NFS clients on the host that exports the directory.
		err := unix.FcntlFlock(l.file.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_WRLCK})
		if unsupported(err) {
			l.lockless, l.mount = true, mount{shared: true, leased: true}
			return nil
		}
		if !errors.Is(err, unix.EAGAIN) && !errors.Is(err, unix.EACCES) {
			return os.NewSyscallError("fcntl", err)
		}
		time.Sleep(50 * time.Millisecond)
	}
	if owner, _ := l.holder(); owner != nil {
		return &HeldError{l.dir, *owner}
	}
	return fmt.Errorf("%s is locked by another process; stop it first", l.dir)
}

// take renames the token unless it is valid.
func (l *Lock) take() error {
	for attempt := 0; ; attempt++ {
		names, err := l.tokens.list()
		if err != nil {
			return err
		}
		if owner := l.owner(names, false); owner != nil {
			return &HeldError{l.dir, *owner}
		}
		if attempt == 3 {
			return fmt.Errorf("another process keeps renewing %s %q; stop it, and synchronize the hosts' clocks", l.tokens, names)
		}
		if len(names) == 0 {
			if err := l.tokens.create(); err != nil {
				return err
			}
		} else if err := l.replace(names); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
}

func (l *Lock) replace(names []string) error {
	if t, _ := parseToken(names[0]); t.renewed != 0 && !l.local(t) {
		time.Sleep(3 * renewEvery) // an owner with a slow clock renames the token meanwhile
	}
	for _, name := range names[1:] {
		if err := os.Remove(l.tokens.path(name)); err != nil {
			return err
		}
	}
	return l.renew(names[0])
}

// Close releases the directory. It may be called again, or on nil.
func (l *Lock) Close() (err error) {
	if l == nil {
		return nil
	}
	l.closing.Do(func() {
		close(l.stop)
		l.keeping.Wait()
		l.fence.disarm()
		if l.name != "" {
			_ = l.tokens.swap(l.name, free) // otherwise it becomes invalid, as after a crash
		}
		if l.file != nil {
			// A child shares the descriptor until it executes its program.
			_ = unix.FcntlFlock(l.file.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_UNLCK})
			err = l.file.Close()
		}
	})
	return err
}

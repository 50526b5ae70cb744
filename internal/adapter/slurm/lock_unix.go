//go:build unix

package slurm

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"syscall"

	"skerry.internal/internal/base/dirlock"
	"skerry.internal/internal/base/trustdir"
)

// lockDir keeps a second provisioner from using a directory. Older releases know only the flock.
func lockDir(dir string) (unlock func(), err error) {
	if err := trustdir.Make(dir, 0o700); err != nil {
		return nil, err
	}
	lock, err := dirlock.Acquire(dir)
	if _, held := errors.AsType[*dirlock.HeldError](err); held {
		return nil, fmt.Errorf("another provisioner uses it: %w", err)
	} else if err != nil && runtime.GOOS == "linux" {
		return nil, err
	}
	f, err := os.OpenFile(filepath.Join(dir, ".lock"), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	unlock = func() { _, _ = f.Close(), lock.Close() }
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); errors.Is(err, syscall.EWOULDBLOCK) {
		unlock()
		return nil, fmt.Errorf("another provisioner uses %s; stop it first", dir)
	}
	return unlock, nil
}

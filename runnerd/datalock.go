package runnerd

import (
	"errors"
	"fmt"
	"os"

	"skerry.internal/cas"
	"skerry.internal/internal/base/dirlock"
)

// lockDataDir creates and takes the data directory. The caller closes the lock, even after an error.
func lockDataDir(cfg Config) (*dirlock.Lock, error) {
	if err := os.MkdirAll(cfg.DataDir, 0o711); err != nil {
		return nil, err
	}
	lock, err := dirlock.Acquire(cfg.DataDir)
	if _, held := errors.AsType[*dirlock.HeldError](err); held {
		return nil, fmt.Errorf("%w: %w", cas.ErrLocked, err)
	}
	if err == nil && cfg.StorageOnly { // supervisors need real locks
		err = lock.ReplaceFileLocks()
	}
	return lock, err
}

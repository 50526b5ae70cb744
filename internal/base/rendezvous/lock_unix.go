//go:build unix

package rendezvous

import (
	"errors"
	"os"
	"syscall"
)

// tryLock locks a file until it is closed. It returns false only if another holder has the lock.
func tryLock(f *os.File) bool {
	return !errors.Is(syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB), syscall.EWOULDBLOCK)
}

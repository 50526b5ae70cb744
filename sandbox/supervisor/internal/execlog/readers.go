package execlog

import (
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/execdir"
)

const (
	// readersFile exists in the directory of a log that waits for its readers. Each follower has a
	// read lock on it from its cursor on, which ends with the follower's process. The file's time
	// says when a reader was last there.
	readersFile = "readers"
	// readerPatience is how long such a log waits for a reader to arrive or to return.
	readerPatience = 30 * time.Second
)

// AwaitReaders makes the new log of the execution in dir keep what its followers have not read.
func AwaitReaders(dir string) error {
	if err := os.WriteFile(filepath.Join(dir, execdir.LogDir, readersFile), nil, 0o600); err != nil {
		return err
	}
	OpenLog(dir).Expect()
	return nil
}

func touch(name string) {
	_ = os.Chtimes(name, time.Time{}, time.Now()) // most logs do not have the file
}

// readers is an open readersFile. The zero value is that of a log that waits for nobody.
// If a lock fails, the log does not wait, and its readers see the gap.
type readers struct{ file *os.File }

func openReaders(logDir string) readers {
	file, _ := os.Open(filepath.Join(logDir, readersFile)) // most logs do not have it
	return readers{file}
}

// keepFrom is a follower's claim on the bytes from cursor on.
func (r readers) keepFrom(cursor uint64) {
	if r.file == nil {
		return
	}
	_ = unix.FcntlFlock(r.file.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_RDLCK, Start: int64(cursor)})
	if cursor > 0 {
		_ = unix.FcntlFlock(r.file.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_UNLCK, Len: int64(cursor)})
	}
}

// leave ends a follower's claim. The follower may return.
func (r readers) leave() {
	if r.file != nil {
		touch(r.file.Name())
	}
	r.close()
}

func (r readers) close() {
	if r.file != nil {
		_ = r.file.Close() // it was not written
	}
}

// need reports whether a reader may still ask for a byte before cursor, which is not 0.
func (r readers) need(cursor uint64) bool {
	if r.file == nil {
		return false
	}
	if r.locked(0) {
		touch(r.file.Name()) // a follower that is killed cannot do it
		// A follower that has left since the first test may return too.
		return r.locked(cursor) || !r.locked(0)
	}
	info, err := r.file.Stat()
	return err == nil && time.Since(info.ModTime()).Abs() < readerPatience
}

// locked reports whether a follower claims one of the first n bytes, or for 0 any byte.
func (r readers) locked(n uint64) bool {
	lock := unix.Flock_t{Type: unix.F_WRLCK, Len: int64(n)}
	err := unix.FcntlFlock(r.file.Fd(), unix.F_OFD_GETLK, &lock)
	return err == nil && lock.Type != unix.F_UNLCK
}

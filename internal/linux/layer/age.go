package layer

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// CanaryFile is beside a layer, and has the oldest possible modification time. A cleaner that deletes
	// any of the layer's files for their age deletes it too.
	CanaryFile = "canary"
	// reportedFile says that a run was marked for the loss of the CanaryFile.
	reportedFile = "canary-reported"
	// staleAfter is the age from which a time is renewed.
	staleAfter = 12 * time.Hour
)

// PlantCanary creates the CanaryFile of dir.
func PlantCanary(dir string) error {
	name := filepath.Join(dir, CanaryFile)
	if err := unix.Mknod(name, unix.S_IFREG|0o600, 0); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return setTime(name, unix.Timespec{})
}

// TouchCanary follows a Touch of the files beside it.
func TouchCanary(dir string) { touch(filepath.Join(dir, CanaryFile)) }

// CanaryGone reports whether dir lacks its CanaryFile.
func CanaryGone(dir string) bool {
	return errors.Is(unix.Access(filepath.Join(dir, CanaryFile), unix.F_OK), fs.ErrNotExist)
}

// CanaryReported lets ReplantCanary act. If it fails, the loss is reported once more.
func CanaryReported(dir string) {
	_ = unix.Mknod(filepath.Join(dir, reportedFile), unix.S_IFREG|0o600, 0)
}

// ReplantCanary replaces a CanaryFile whose loss was reported. If it fails, that is reported once more.
func ReplantCanary(dir string) {
	if unix.Unlink(filepath.Join(dir, reportedFile)) == nil {
		_ = PlantCanary(dir)
	}
}

// Touch renews the access and change times of the old files below dir. Their modification times stay.
func (h Host) Touch(ctx context.Context, dir string) error {
	_, err := job{Op: opTouch, Root: Root{Host: h, Dir: dir}}.run(ctx, nil, nil)
	return err
}

// Access renews only access times, by reading. That has no effect on a mount with noatime.
func (h Host) Access(ctx context.Context, dir string) error {
	_, err := job{Op: opAccess, Root: Root{Host: h, Dir: dir}}.run(ctx, nil, nil)
	return err
}

// renew ignores the errors of single files, which can be in use.
func (j job) renew() (err error) {
	if err := confine(j.Root.Dir); err != nil {
		return err
	}
	stale := time.Now().Add(-staleAfter).Unix()
	for range 5 {
		err = walk(func(name string, st *unix.Stat_t) error {
			if j.Op == opTouch && min(st.Atim.Sec, st.Ctim.Sec) < stale {
				touch(name)
			} else if st.Atim.Sec < stale {
				access(name, st.Mode&unix.S_IFMT)
			}
			return nil
		})
		if !errors.Is(err, errMoved) {
			break
		}
	}
	return err
}

func touch(name string) { _ = setTime(name, unix.Timespec{Nsec: unix.UTIME_OMIT}) }

func access(name string, kind uint32) {
	var first [1]byte
	switch kind {
	case unix.S_IFLNK:
		_, _ = unix.Readlink(name, first[:])
	case unix.S_IFREG:
		if fd, err := unix.Open(name, unix.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK|unix.O_CLOEXEC, 0); err == nil {
			_, _ = unix.Pread(fd, first[:], 0)
			_ = unix.Close(fd)
		}
	}
}

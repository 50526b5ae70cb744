package ballast

import (
	"crypto/rand"
	"errors"
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// Probe stores some bytes in dir and removes them. That finds a user's quota, which statfs does not show.
func Probe(dir string, bytes int64) error {
	file, err := os.CreateTemp(dir, ".tmp-")
	if err != nil {
		return err
	}
	defer file.Close()
	if err := os.Remove(file.Name()); err != nil {
		return err
	}
	return fill(file, 0, bytes)
}

// Exhausted reports whether dir is full or at a quota.
func Exhausted(dir string) bool {
	err := Probe(dir, spare)
	return errors.Is(err, unix.EDQUOT) || errors.Is(err, unix.ENOSPC)
}

// fill writes bytes that no server can compress. NFS reports a lack of space only when they are synced.
func fill(file *os.File, from, to int64) error {
	if _, err := io.CopyN(io.NewOffsetWriter(file, from), rand.Reader, to-from); err != nil {
		return err
	}
	return file.Sync()
}

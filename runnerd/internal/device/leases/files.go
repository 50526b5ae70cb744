package leases

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/lease"
	"skerry.internal/sandbox"
)

// makeFiles creates what the instance sees in lease.Dir. It needs no space if an earlier run has.
func makeFiles(dir string) error {
	bin := filepath.Join(dir, lease.BinDir)
	for _, name := range []string{dir, bin} {
		if err := os.MkdirAll(name, 0o755); err != nil {
			return err
		}
		if err := os.Chmod(name, 0o755); err != nil {
			return err
		}
	}
	if err := os.Symlink(sandbox.InitPath, filepath.Join(bin, lease.Name)); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return makeSparse(filepath.Join(dir, lease.HeldFile), 0)
}

// HeldFile creates the lease.HeldFile of a sandbox with devices in dir, which need not exist.
func HeldFile(dir string, devices int) (string, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", err
	}
	name := filepath.Join(dir, lease.HeldFile+strconv.Itoa(devices))
	return name, makeSparse(name, devices)
}

func makeSparse(name string, size int) error {
	if err := unix.Mknod(name, unix.S_IFREG|0o644, 0); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return os.Truncate(name, int64(size))
}

package layer

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// Sharing is how layers share the content of equal files, which is in a Pool.
type Sharing string

// The kinds of sharing, best first.
const (
	// Metacopy makes a layer's files stubs with all metadata, which the overlay redirects to the pool
	// as a hidden lowest layer. It needs root and Linux 4.19.
	Metacopy Sharing = "metacopy"
	Reflink  Sharing = "reflink"
	Unshared Sharing = "none"
)

// Pools reports whether layers use a pool.
func (s Sharing) Pools() bool { return s == Metacopy || s == Reflink }

// Pool is a directory of numbered files, on the file system of the layers. The first number is 1.
type Pool string

// PoolDirFiles is how many consecutive numbers share a directory. ext4 compares a new name with all in its block.
const PoolDirFiles = 64

// poolLinkSuffix follows a layer's name in that of a link to the pool of its stubs.
const poolLinkSuffix = ".pool"

// redirectTo is short, so that it fits in an ext4 inode. No layer can hide a reserved path.
func redirectTo(number uint64) string {
	return fmt.Sprintf("%s/%x/%x", reserved, number/PoolDirFiles, number%PoolDirFiles)
}

func (p Pool) data() string { return filepath.Join(string(p), "data") }

// mask is a layer that hides the pool's files. A redirect is resolved only below its own layer.
func (p Pool) mask() string { return filepath.Join(string(p), "mask") }

// Dir contains the directories of the files. The names of both are hexadecimal.
func (p Pool) Dir() string { return p.data() + reserved }

// File returns the path of a file.
func (p Pool) File(number uint64) string { return p.data() + redirectTo(number) }

// MakePool creates what a pool lacks.
func (h Host) MakePool(p Pool) error {
	if err := os.MkdirAll(p.Dir(), 0o700); err != nil || h.Sharing != Metacopy {
		return err
	}
	if err := os.MkdirAll(p.mask(), 0o700); err != nil {
		return err
	}
	return marker(p.mask()+reserved, unix.S_IFCHR)
}

// HasPool reports whether all that MakePool creates is there.
func (h Host) HasPool(p Pool) bool {
	return unix.Access(p.Dir(), unix.F_OK) == nil && (h.Sharing != Metacopy || unix.Access(p.mask()+reserved, unix.F_OK) == nil)
}

// attach records that a layer's stubs lead to p. The link is relative, so both can be moved together.
func (p Pool) attach(layer string) error {
	target, err := filepath.Rel(filepath.Dir(layer), string(p))
	if err != nil {
		return err
	}
	return os.Symlink(target, layer+poolLinkSuffix)
}

// poolOf returns the pool of some layers, or "" if none has stubs.
func poolOf(layers ...string) Pool {
	for _, dir := range layers {
		if _, err := os.Lstat(dir + poolLinkSuffix); !errors.Is(err, fs.ErrNotExist) {
			return Pool(dir + poolLinkSuffix)
		}
	}
	return ""
}

// HasStubs reports whether a layer can be mounted only with Metacopy.
func HasStubs(layer string) bool { return poolOf(layer) != "" }

// open returns nil for "".
func (p Pool) open() (*os.File, error) {
	if p == "" {
		return nil, nil
	}
	dir, err := os.Open(p.Dir())
	return dir, at("the pool of files", err)
}

func openPooled(pool *os.File, redirect string) (*os.File, error) {
	name, ok := strings.CutPrefix(redirect, reserved+"/")
	if !ok || !filepath.IsLocal(name) {
		return nil, unix.EINVAL
	}
	fd, err := unix.Openat(int(pool.Fd()), name, fileFlags, 0)
	if err != nil {
		return nil, lostContent(err)
	}
	return os.NewFile(uintptr(fd), name), nil
}

// lostContent keeps a missing source from looking like a deleted file or a missing directory.
func lostContent(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("its content is missing: %w", unix.EIO)
	}
	return err
}

// share gives a new file the content of one in the pool.
func (h Host) share(fd int, pool *os.File, number uint64, size int64) error {
	if h.Sharing == Metacopy {
		return errors.Join(unix.Ftruncate(fd, size), unix.Fsetxattr(fd, h.overlayAttr("metacopy"), nil, 0),
			unix.Fsetxattr(fd, h.overlayAttr("redirect"), []byte(redirectTo(number)), 0))
	}
	source, err := openPooled(pool, redirectTo(number))
	if err != nil {
		return err
	}
	defer source.Close()
	return unix.IoctlFileClone(fd, int(source.Fd()))
}

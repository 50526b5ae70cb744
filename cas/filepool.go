package cas

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// FilePool lets read-only trees share equal files as hard links. A tree restored
// with it must never be written to. Its files belong to the calling user, have mode
// 0644 or 0755, and may have the modification time of another copy.
type FilePool struct {
	// Dir has one link to each file. It must be on the trees' file system, and can be
	// deleted at any time.
	Dir string
	// NeedsTime, if set, selects the paths that must keep their modification time.
	NeedsTime func(path string) bool
}

// poolFile is a restored file that the pool does not have yet.
type poolFile struct{ path, name string }

// name returns the pool's path for a file.
func (p *FilePool) name(path string, x *Entry) string {
	sum := x.Digest.Hex()
	if !x.Chunks.IsZero() { // a restore verifies this digest
		sum = x.Chunks.Hex() + "c"
	}
	name := p.Dir + "/" + sum[:2] + "/" + sum[2:]
	if x.Mode&0o100 != 0 {
		name += "x"
	}
	if p.NeedsTime != nil && p.NeedsTime(path) {
		name += "-" + strconv.FormatInt(x.MTime.Unix(), 10)
	}
	return name
}

// add links files below the directory root into the pool. They must be durable.
// A failure only costs space in later trees.
func (p *FilePool) add(root int, files []poolFile) {
	for _, f := range files {
		err := unix.Linkat(root, f.path, unix.AT_FDCWD, f.name, 0)
		if errors.Is(err, unix.ENOENT) && os.MkdirAll(filepath.Dir(f.name), 0o700) == nil {
			_ = unix.Linkat(root, f.path, unix.AT_FDCWD, f.name, 0)
		}
	}
}

// Prune removes the files that no tree uses. It may run during restores.
func (p *FilePool) Prune(ctx context.Context) error {
	return filepath.WalkDir(p.Dir, func(path string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			var info fs.FileInfo
			if info, err = e.Info(); err == nil && info.Sys().(*syscall.Stat_t).Nlink == 1 {
				err = os.Remove(path)
			}
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("prune shared files: %w", err)
		}
		return ctx.Err()
	})
}

// pools reports whether a file is shared through the pool.
func (r *restorer) pools(x *Entry) bool {
	return r.opt.Pool != nil && x.Type == TypeFile && !x.Sparse && len(x.Xattrs) == 0
}

// pooledFile links a file from the pool, or else writes it.
func (r *restorer) pooledFile(d *restoreDir, dirfd int, x Entry, made *RestoreResult) error {
	path := d.path(x.Name)
	name := r.opt.Pool.name(path, &x)
	switch err := unix.Linkat(unix.AT_FDCWD, name, dirfd, x.Name, 0); {
	case err == nil:
		made.Links++
		return nil
	case errors.Is(err, unix.EMLINK):
		_ = unix.Unlink(name) // the new copy replaces it
	}
	if x.Mode = 0o644 | x.Mode&0o100; x.Mode&0o100 != 0 {
		x.Mode = 0o755
	}
	if _, _, err := r.file(d, dirfd, &x, made); err != nil {
		return err
	}
	r.sum.Lock()
	defer r.sum.Unlock()
	r.unpooled = append(r.unpooled, poolFile{path, name})
	return nil
}

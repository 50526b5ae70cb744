package layer

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/hostprobe"
)

const probeContent = "shared"

// withSharing adds the best sharing that works, or the one that o demands.
func (h Host) withSharing(ctx context.Context, o Options) (Host, error) {
	kinds := []Sharing{Metacopy, Reflink, Unshared}
	if o.Sharing != "" {
		kinds = []Sharing{o.Sharing}
	}
	var err error
	for _, h.Sharing = range kinds {
		err = h.trySharing(ctx, o.Dir)
		if err == nil {
			return h, nil
		}
		if ctx.Err() != nil || hostprobe.Inconclusive(err) {
			break // that says nothing about the host
		}
	}
	return Host{}, fmt.Errorf("images.sharing %s: %w", h.Sharing, err)
}

func (h Host) trySharing(ctx context.Context, dir string) error {
	switch {
	case !h.Sharing.Pools():
		return nil
	case h.Sharing == Metacopy && h.Method != Overlay:
		return errors.New("it needs the kernel's overlay")
	case h.Sharing == Metacopy && !h.Privileged:
		return errors.New("it needs root")
	}
	return Root{Host: h}.try(ctx, dir)
}

// shareProbeFile gives the top layer a file from a new pool.
func (j job) shareProbeFile(top string) error {
	r, pool := j.Root, Pool(filepath.Join(j.Root.Dir, "pool"))
	if !r.Sharing.Pools() {
		return nil
	}
	if err := errors.Join(r.MakePool(pool), os.Mkdir(filepath.Dir(pool.File(1)), 0o700), os.WriteFile(pool.File(1), []byte(probeContent), 0o600)); err != nil {
		return err
	}
	if r.Sharing == Metacopy {
		if err := pool.attach(top); err != nil {
			return err
		}
	}
	dir, err := pool.open()
	if err != nil {
		return err
	}
	defer dir.Close()
	return j.Owners.file(unix.AT_FDCWD, filepath.Join(top, "shared"), attributes{mode: 0o644}, func(fd int) error {
		return r.share(fd, dir, 1, int64(len(probeContent)))
	})
}

// checkProbeFile moves, extends and reads that file in the mounted root.
func (r Root) checkProbeFile() error {
	if !r.Sharing.Pools() {
		return nil
	}
	moved := filepath.Join(r.Path(), "opaque/moved")
	if err := errors.Join(os.Rename(filepath.Join(r.Path(), "shared"), moved), os.Truncate(moved, int64(len(probeContent))+1)); err != nil {
		return err
	}
	content, err := os.ReadFile(moved)
	if err != nil {
		return err
	}
	if string(content) != probeContent+"\x00" {
		return errors.New("a shared file has the wrong content")
	}
	if _, err := os.Lstat(r.Path() + reserved); !errors.Is(err, os.ErrNotExist) {
		return errors.New("the pool is visible")
	}
	return nil
}

package instancehost

import (
	"context"
	"errors"
	"os"
	"path/filepath"

	"skerry.internal/internal/linux/layer"
	"skerry.internal/sandbox/supervisor"
)

// Remove implements instances.Roots.
func (s Roots) Remove(ctx context.Context, dir string, root layer.Root) (err error) {
	if _, err := os.Lstat(dir); errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if root.Dir == "" {
		if _, err := supervisor.EndAbandoned(filepath.Join(dir, "run")); err != nil {
			return err
		}
		if os.RemoveAll(dir) == nil {
			return nil
		}
		root.Dir = filepath.Join(dir, "layer")
		if root.Host, err = s.Images.Host(ctx); err != nil { // its files may belong to other ids
			return err
		}
	}
	if err := root.Remove(ctx); err != nil {
		return err
	}
	return os.RemoveAll(dir)
}

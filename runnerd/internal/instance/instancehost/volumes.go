package instancehost

import (
	"context"
	"errors"
	"io"
	"os"

	"skerry.internal/internal/linux/layer"
	"skerry.internal/runnerd/internal/image/imagestore"
	"skerry.internal/runnerd/internal/instance/volumes"
)

// Volumes implements volumes.Dirs. It treats a volume as a root without an image, which the layers' helper can access.
type Volumes struct {
	Images *imagestore.Store
	// StoreOnly keeps imported volumes as images.
	StoreOnly bool
}

func (v Volumes) open(ctx context.Context, dir string) (layer.Root, error) {
	host, err := v.Images.Host(ctx)
	return layer.Root{Host: layer.Host{Method: layer.Copy, IDs: host.IDs, IDCount: host.IDCount, Shim: host.Shim}, Dir: dir}, err
}

// Create implements volumes.Dirs.
func (v Volumes) Create(ctx context.Context, dir string) error {
	root, err := v.open(ctx, dir)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(root.Dir, 0o700); err != nil {
		return err
	}
	_, err = root.Create(ctx)
	return err
}

// Usage implements volumes.Dirs.
func (v Volumes) Usage(ctx context.Context, dir string) (size layer.Size, err error) {
	if stored, err := readStored(dir); err == nil {
		return layer.Size{Bytes: stored.Bytes, Inodes: volumes.InImage}, nil
	}
	root, err := v.open(ctx, dir)
	if err != nil {
		return size, err
	}
	size.Bytes, size.Inodes, err = root.Usage(ctx)
	return size, err
}

// Access implements volumes.Dirs.
func (v Volumes) Access(ctx context.Context, dir string, op layer.CopyOp, in io.Reader, out io.Writer) error {
	root, err := v.open(ctx, dir)
	if err != nil {
		return err
	}
	return root.AccessCopy(ctx, op, in, out)
}

// Remove implements volumes.Dirs.
func (v Volumes) Remove(ctx context.Context, dir string) error {
	if _, err := os.Lstat(dir); errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if stored, err := readStored(dir); err == nil {
		defer v.Images.Release(stored.Holder)
	}
	if v.StoreOnly && os.RemoveAll(dir) == nil { // its host may be unable to run the helper
		return nil
	}
	root, err := v.open(ctx, dir)
	if err != nil {
		return err
	}
	return root.Remove(ctx)
}

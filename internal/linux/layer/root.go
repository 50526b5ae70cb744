package layer

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"skerry.internal/internal/linux/ondemand"
	"skerry.internal/internal/linux/userns"
)

// Method is how a root becomes writable.
type Method string

// The methods, best first.
const (
	Overlay Method = "overlay"
	FUSE    Method = "fuse-overlayfs"
	Copy    Method = "copy"
)

// Host is how this host makes writable roots.
type Host struct {
	Method Method     `json:"method"`
	IDs    userns.IDs `json:"ids"`
	// Sharing is "" in the roots of earlier versions.
	Sharing Sharing `json:"sharing,omitempty"`
	// IDCount, if it is not 0, extends a root daemon's range to this many ids. It is apart from IDs
	// because layers stay valid when it changes.
	IDCount int `json:"idCount,omitempty"`
	// FUSEProgram is the path of fuse-overlayfs.
	FUSEProgram string `json:"fuseProgram,omitempty"`
	// Shim is the path of runnerd-shim, which runs the helper.
	Shim string `json:"shim,omitempty"`
	// Privileged means that the host's root mounts, not the root of a user namespace.
	Privileged bool `json:"privileged,omitempty"`
}

// AllIDs is IDs with the extension. That leaves out userns.Size, which stands for the agent's host user.
func (h Host) AllIDs() userns.IDs {
	const first = userns.Size + 1
	ids := h.IDs
	if h.IDCount > first {
		uid, gid := ids.Root()
		ids.UIDs = append(slices.Clip(ids.UIDs), userns.Range{Inside: first, Host: uid + first, Count: h.IDCount - first})
		ids.GIDs = append(slices.Clip(ids.GIDs), userns.Range{Inside: first, Host: gid + first, Count: h.IDCount - first})
	}
	return ids
}

// Root is one writable root file system.
type Root struct {
	Host
	// Dir is private to the root. It holds the writable layer.
	Dir string `json:"dir"`
	// Lower has the image's unpacked layers, the top one first.
	Lower []string `json:"lower"`
	// OnDemand is set if Lower is only the mount point of a served image, which the caller of Mount has mounted.
	OnDemand *ondemand.Spec `json:"onDemand,omitempty"`
	// Canary says that Create plants one in Dir.
	Canary bool `json:"canary,omitempty"`
}

// Path is where the root is visible after Mount.
func (r Root) Path() string { return filepath.Join(r.Dir, "root") }

// upper is the directory that receives the root's changes.
func (r Root) upper() string {
	if r.Method == Copy {
		return r.Path()
	}
	return filepath.Join(r.Dir, "upper")
}

func (r Root) work() string { return filepath.Join(r.Dir, "work") }

// Create makes an unchanged root, and returns the disk space of the files that it had to copy.
// The parent of Dir must exist. After a failure, call Remove.
func (r Root) Create(ctx context.Context) (copied Size, err error) {
	err = errors.Join(r.mkdir(r.Dir, 0o700), r.mkdir(r.Path(), 0o755))
	if err == nil && r.Canary {
		err = PlantCanary(r.Dir)
	}
	switch {
	case err != nil:
		return copied, err
	case r.Method != Copy:
		return copied, errors.Join(r.mkdir(r.upper(), 0o755), r.mkdir(r.work(), 0o700))
	case len(r.Lower) == 0:
		return copied, nil
	}
	return job{Op: opCopy, Root: r}.run(ctx, nil, nil)
}

// mkdir makes a directory that belongs to the namespace's root.
func (h Host) mkdir(dir string, mode fs.FileMode) error {
	if err := os.Mkdir(dir, mode); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	uid, gid := h.IDs.Root()
	return errors.Join(os.Chown(dir, uid, gid), os.Chmod(dir, mode))
}

// Diff writes what changed as an uncompressed OCI layer. The root may be mounted anywhere.
// Sockets, devices, /.skerry and names that start with ".wh." are left out.
func (r Root) Diff(ctx context.Context, w io.Writer) error { return r.Squash(ctx, w, 0) }

// Squash is Diff for a layer that also replaces the top n directories of Lower. With OnDemand, n must be 0.
func (r Root) Squash(ctx context.Context, w io.Writer, n int) error {
	if r.OnDemand != nil && n > 0 {
		return ErrNeedsUnpacking
	}
	_, err := job{Op: opDiff, Root: r, Squash: n}.run(ctx, nil, w)
	return err
}

// Usage measures the disk space and inodes of the root's changes.
func (r Root) Usage(ctx context.Context) (bytes, inodes int64, err error) {
	if r.Method != Copy {
		if size, ok := measureSmall(r.upper()); ok {
			return size.Bytes, size.Inodes, nil
		}
	}
	size, err := job{Op: opUsage, Root: r}.run(ctx, nil, nil)
	return size.Bytes, size.Inodes, err
}

// Remove deletes Dir, whatever its files' owners and modes are. Dir need not exist.
func (r Root) Remove(ctx context.Context) error {
	_ = os.Remove(r.Dir + impliedSuffix) // only some unpacked layers have it
	if err := os.Remove(r.Dir); err == nil || errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if removeSmall(r.Dir) {
		return nil
	}
	if _, err := (job{Op: opEmpty, Root: r}).run(ctx, nil, nil); err != nil {
		// A host that refuses user namespaces has only files of the daemon's user.
		if ctx.Err() != nil || os.RemoveAll(r.Dir) != nil {
			return err
		}
		return nil
	}
	return os.Remove(r.Dir)
}

// RemoveSubordinate deletes a directory of an ordinary user that contains files of the user's
// subuid range, as images and roots do.
func RemoveSubordinate(ctx context.Context, shim, dir string) error {
	ids, ok, err := SubordinateIDs()
	if err != nil {
		return err
	}
	if !ok {
		return errors.New("the user has no subuid range")
	}
	return Root{Host: Host{IDs: ids, Shim: shim}, Dir: dir}.Remove(ctx)
}

// Size is an amount of files.
type Size struct {
	Bytes  int64 `json:"bytes"`
	Inodes int64 `json:"inodes"`
}

// Unpack extracts an uncompressed OCI layer into the new directory dir, which can then be
// part of a Root's Lower. It fails with EFBIG beyond limit, and may leave files behind.
func (h Host) Unpack(ctx context.Context, dir string, layer io.Reader, limit Size) (Size, error) {
	return h.UnpackStream(ctx, dir, "", limit, func(s Stream) error {
		_, err := io.Copy(s, layer)
		return err
	})
}

// Merge copies lower into the new directory dir, in which every user can read what the image's
// root can. Hard links would show in the instances' link counts, which cron and gzip check.
func (h Host) Merge(ctx context.Context, dir string, lower []string) (Size, error) {
	if err := h.mkdir(dir, 0o755); err != nil {
		return Size{}, err
	}
	return job{Op: opMerge, Root: Root{Host: h, Dir: dir, Lower: lower}}.run(ctx, nil, nil)
}

// Clone is Merge with the image's own modes.
func (h Host) Clone(ctx context.Context, dir string, lower []string) (Size, error) {
	if err := h.mkdir(dir, 0o755); err != nil {
		return Size{}, err
	}
	return job{Op: opClone, Root: Root{Host: h, Dir: dir, Lower: lower}}.run(ctx, nil, nil)
}

// Flatten merges lower into the new directory dir and adds mount points for dirs and files.
// The result shares inodes with lower, so it must be mounted read-only.
func (h Host) Flatten(ctx context.Context, dir string, lower, dirs, files []string) error {
	if err := h.mkdir(dir, 0o755); err != nil {
		return err
	}
	_, err := job{Op: opFlatten, Root: Root{Host: h, Dir: dir, Lower: lower}, Dirs: dirs, Files: files}.run(ctx, nil, nil)
	return err
}

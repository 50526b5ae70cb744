package layer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/ondemand"
)

// Owners returns how the process that unpacks or mounts a layer sees an image's ids.
func (h Host) Owners() ondemand.Owners {
	o := ondemand.Owners{Ranged: h.IDs.Ranged(), Count: h.IDCount}
	if os.Geteuid() == 0 {
		o.UID, o.GID = h.IDs.Root()
	}
	return o
}

// AsUnpacked changes an index's attributes to those that an overlay shows after Unpack, or for a flat image, to those after Merge.
func AsUnpacked(a *ondemand.Attributes, spec *ondemand.Spec, mounted ondemand.Mounted) {
	o := owners(spec.Owners)
	uid, gid := o.onDisk(int(a.UID), int(a.GID))
	a.UID, a.GID = uint32(uid), uint32(gid)
	if value, ok := capability(a.Xattrs[capabilityAttr], cmp.Or(o.UID, int(mounted.UID))); ok {
		a.Xattrs[capabilityAttr] = value
	}
	// Inherit then adds the directory to a further layer.
	differs := a.Inherited && (uid != o.UID || gid != o.GID || a.Mode != unix.S_IFDIR|0o755 || len(a.Xattrs) > 0)
	if spec.Flat != nil {
		a.Mode |= (&copier{owners: o}).lacking(&unix.Stat_t{Mode: a.Mode, Uid: a.UID})
	} else if a.Merged || differs {
		a.Links = 1
	}
}

// Files implements ondemand.Layers. The layers stay open until the process ends.
type Files struct{ layers view }

// Open implements ondemand.Layers.
func (f *Files) Open(dirs []string) (err error) {
	f.layers, err = openLower(dirs)
	return err
}

// File implements ondemand.Layers. It follows no link.
func (f *Files) File(layer int, name string) (*os.File, error) {
	if layer < 0 || layer >= len(f.layers) || !filepath.IsLocal(name) {
		return nil, fs.ErrNotExist
	}
	n, err := f.layers[layer : layer+1].file(name)
	if err != nil {
		return nil, err
	}
	if n.stat.Mode&unix.S_IFMT != unix.S_IFREG {
		n.close()
		return nil, fs.ErrNotExist
	}
	return n.content, nil
}

// withEmptyLayer prepares an overlay whose lower layer is another file system. Without xino, its files
// have another device than their directories, and du -x skips them. With it, the top bits of an inode number
// name the file system. An empty third one keeps that number below 2^63.
func (r Root) withEmptyLayer(lower []string) ([]string, error) {
	if err := unix.Mount("empty", r.Path(), "tmpfs", unix.MS_RDONLY, "mode=755"); err != nil {
		return nil, fmt.Errorf("mount an empty layer: %w", err)
	}
	return append(slices.Clip(lower), r.Path()), nil
}

// CheckOnDemand is the quick part of ProbeOnDemand.
func CheckOnDemand(program string) error {
	if unix.Access(program, unix.X_OK) != nil {
		return errors.New("runnerd-tools is not installed beside runnerd-shim")
	}
	fd, err := unix.Open(ondemand.Device, unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("open %s: %w", ondemand.Device, err)
	}
	return unix.Close(fd)
}

// ProbeOnDemand says why roots in parent cannot have an image that program serves, by trying that.
func (h Host) ProbeOnDemand(ctx context.Context, program, parent string) error {
	if h.Method != Overlay { // a reader that waits behind fuse-overlayfs cannot be killed
		return fmt.Errorf("the writable layer is %s, not the kernel's overlay, which needs root or Linux 5.11", h.Method)
	}
	if err := CheckOnDemand(program); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, fuseTimeout)
	defer cancel()
	return Root{Host: h, OnDemand: &ondemand.Spec{Program: program, Owners: h.Owners()}}.try(ctx, parent)
}

// probeOnDemand changes a file of a served layer. The server and the mounts end with the helper.
func (r Root) probeOnDemand() error {
	image, dir := impliedDir(), filepath.Join(r.Dir, "served")
	image.Links = 2
	image.Children["file"] = &ondemand.Node{Attributes: ondemand.Attributes{Mode: unix.S_IFREG | 0o644, Links: 1}}
	r.Lower, r.OnDemand.Dir = []string{dir}, dir
	if err := os.Mkdir(dir, 0o755); err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(dir, ondemand.IndexFile), ondemand.Encode(image, nil), 0o600); err != nil {
		return err
	}
	server, err := ondemand.Start(r.OnDemand, r.Dir, &Files{})
	if err != nil {
		return err
	}
	defer server.Kill()
	if err := ondemand.Mount(server.Socket, ondemand.Device, dir); err != nil {
		return err
	}
	if err := r.mountForProbe(); err != nil {
		return err
	}
	return at("file", os.Truncate(filepath.Join(r.Path(), "file"), 1))
}

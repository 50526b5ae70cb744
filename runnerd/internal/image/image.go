// Package image opens the image store. The packages below it pull, store and unpack
// images, and keep the records of builds.
package image

import (
	"context"

	"skerry.internal/internal/linux/layer"
	"skerry.internal/internal/linux/userns"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/disk"
	"skerry.internal/runnerd/internal/disk/cleaners"
	"skerry.internal/runnerd/internal/files"
	"skerry.internal/runnerd/internal/host"
	"skerry.internal/runnerd/internal/image/images"
	"skerry.internal/runnerd/internal/image/imagestore"
	"skerry.internal/runnerd/internal/image/loan"
	"skerry.internal/runnerd/transfer"
)

// Group has a runner's images.
type Group struct {
	Store *imagestore.Store
	// Allowed has the images of the containerd backend.
	Allowed *images.Allowlist

	runner host.Runner
	shim   string
}

// Open opens the image store. c needs only the operator's settings.
func (g *Group) Open(ctx context.Context, r host.Runner, d *disk.Group, f *files.Group, c imagestore.Config, allowed *images.Allowlist) (err error) {
	g.runner, g.shim, g.Allowed = r, c.Probe.Shim, allowed
	c.StoreOnly, c.Admit, c.LowOnSpace = r.StorageOnly, d.Guard.Admit, d.LowOnSpace
	c.Spare = d.Spare
	c.Reclaim = func(ctx context.Context) (int64, error) {
		defer d.Guard.Forget()
		return d.Keeper.Free(ctx, "", 0, f.Transfers.ForgetServed)
	}
	for _, e := range c.Emulators {
		if e.Problem != "" {
			r.Log.WarnContext(ctx, "an architecture of images.emulate is not offered", "architecture", e.Architecture, "why", e.Problem, "remedy", e.Remedy)
		}
	}
	c.Dial = func(source func() *skerryv1.PullSource) loan.Remote { return transfer.NewRemote(f.Transfers, source) }
	if g.Store, err = imagestore.Open(ctx, d.Store, c, r.Log, r.Metrics); err != nil {
		return err
	}
	d.Guard.AddCache(g.Store.Space.Free)
	d.Health.Recovering = g.Store.Guard.DropUnsynced
	return nil
}

// ProtectFromCleaners protects the data directory until ctx ends, including the files that the users of images own.
func (g *Group) ProtectFromCleaners(ctx context.Context) {
	cleaners.Protect(ctx, g.runner.DataDir, func() layer.Host {
		if probed, err := g.Store.Host(ctx); err == nil {
			return probed
		}
		return layer.Host{IDs: userns.Single(), Shim: g.shim}
	}, g.runner.Log)
}

// Close closes the store.
func (g *Group) Close() {
	if g.Store != nil {
		g.Store.Close()
	}
}

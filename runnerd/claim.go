package runnerd

import (
	"context"
	"errors"

	"skerry.internal/internal/base/dirlock"
	"skerry.internal/runnerd/internal/cluster/owner"
	"skerry.internal/runnerd/journal"
)

// claim makes this daemon the owner of the data directory. It must run before
// recovery, which would otherwise act on the executions of a copy's original.
func (d *Daemon) claim(ctx context.Context) (err error) {
	if d.owner, err = owner.Self(d.cfg.DataDir); err != nil {
		return err
	}
	d.owner.Portable = d.cfg.StorageOnly && dirlock.Shared(d.cfg.DataDir)
	copied, err := d.owner.Check(ctx, d.journal)
	if err != nil {
		return err
	}
	if err := d.imageStore.DiscardStripped(copied); err != nil {
		return err
	}
	if copied {
		d.suspect.Store(true)
		d.deps.Logger.Warn("data_dir is a copy or was restored from a backup; its unfinished executions become unknown")
		if err := d.engine.Disown(ctx); err != nil {
			return err
		}
	}
	if err := d.owner.Record(ctx, d.journal); copied || !errors.Is(err, journal.ErrFull) {
		return err
	}
	return nil // the daemon must start on a full disk, to free space
}

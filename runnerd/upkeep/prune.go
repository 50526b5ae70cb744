package upkeep

import (
	"context"
	"time"

	"skerry.internal/cas"
	"skerry.internal/runnerd/internal/files/arrival"
)

// reclaimPause is the time between two calls of Reclaim, in multiples of the first one's duration.
const reclaimPause = 4

// Reclaim frees all garbage now. With a head, it first drops all but keep of that
// head's commits. release is as in CollectSoon. Agents can cause this, so the calls
// are spaced and do not count against leases.
func (k *Keeper) Reclaim(ctx context.Context, head string, keep int, release func()) error {
	_, err := k.Free(ctx, head, keep, release)
	return err
}

// Free is Reclaim, and returns by how many bytes it has shrunk the store's packs.
func (k *Keeper) Free(ctx context.Context, head string, keep int, release func()) (freed int64, _ error) {
	select {
	case next := <-k.reclaimAt:
		defer func() { k.reclaimAt <- next }()
		select {
		case <-time.After(time.Until(next)):
		case <-ctx.Done():
			return freed, ctx.Err()
		}
		began := time.Now()
		defer func() { next = time.Now().Add(reclaimPause * time.Since(began)) }()
	case <-ctx.Done():
		return freed, ctx.Err()
	}
	defer k.space.forget()
	k.collecting.Add(1)
	defer k.collecting.Add(-1)
	options := cas.GCOptions{RewriteBelow: rewriteAfterErasure, KeepLeases: true, Uncounted: arrival.Is, Keep: func(name string) int {
		if name == head {
			return keep
		}
		return 0
	}}
	var trashed int64
	for range passesAfterErasure {
		release()
		rep, err := k.store.GC(ctx, options)
		if ctx.Err() != nil {
			return freed, ctx.Err()
		}
		if k.metrics.collection(rep, err); err != nil {
			return freed, err
		}
		freed += trashed // each pass empties the trash of the one before
		trashed = rep.BytesFreed - rep.BytesMoved
		if rep.Emptied {
			freed, trashed = freed+trashed, 0
		}
		options.Keep = nil // the first pass recorded the cut
	}
	return max(freed, 0), nil
}

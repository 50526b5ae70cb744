package upkeep

import (
	"context"
	"time"

	"skerry.internal/internal/base/pause"
)

const (
	// maxUncompressed limits the bytes that wait for compression.
	maxUncompressed = 8 << 30
	// Compression is deferred only this far from low space. A rewrite stores a pack twice.
	spareBytes   = 1 << 30
	spareObjects = 256 << 10

	compressCheck = time.Second
	// compressDelay is the longest wait for bulk writes to end.
	compressDelay = 30 * time.Second
	compressRetry = time.Minute
	// After each slice of work, a busy runner rests for up to maxRests slices.
	compressSlice = 100 * time.Millisecond
	maxRests      = 9
)

// deferrable returns how many more bytes the limits leave for uncompressed content.
func deferrable(limits []Limit) int64 {
	bytes := int64(maxUncompressed)
	for _, l := range limits {
		switch {
		case !l.Counts: // half, because the same files are usually written outside the store too
			bytes = min(bytes, (l.Left-l.Low-spareBytes)/2)
		case l.Store && l.Left-l.Low < spareObjects:
			return 0
		}
	}
	return max(bytes, 0)
}

// allowDeferral renews the store's allowance, and reports whether there is space for one.
func (k *Keeper) allowDeferral(ctx context.Context) bool {
	var bytes int64
	if limits, err := k.space.get(ctx); err == nil { // Admit reports the error
		disk := Limit{Left: k.space.free.Load()} // also without store.min_free
		bytes = deferrable(append([]Limit{disk}, limits...))
	}
	k.store.DeferCompression(min(bytes, maxUncompressed-k.store.Uncompressed()))
	return bytes > 0
}

// compressLoop compresses what bulk writes have left, once they have ended.
func (k *Keeper) compressLoop(ctx context.Context) {
	var last int64
	var waited time.Duration
	for pause.For(ctx, compressCheck) {
		hasSpace := k.allowDeferral(ctx)
		backlog := k.store.Uncompressed()
		growing := backlog > last
		last = backlog
		if growing && hasSpace && waited < compressDelay {
			waited += compressCheck
			continue
		}
		waited = 0
		if backlog == 0 {
			continue
		}
		if err := k.compress(ctx); err != nil && ctx.Err() == nil {
			k.log.Warn("background compression failed and will be retried", "bytes", backlog, "err", err)
			k.store.DeferCompression(0)
			pause.For(ctx, compressRetry)
		}
		last = 0
	}
}

// compress works off the store's backlog. It yields to other work unless space is short.
func (k *Keeper) compress(ctx context.Context) error {
	defer k.space.forget()
	load := newLoadWatch(k.store.Uncompressed)
	p := pacer{
		blocked: func() bool { return k.collecting.Load() > 0 },
		busy:    func() bool { return k.allowDeferral(ctx) && load.busy() },
	}
	return k.store.Compress(ctx, func() { p.yield(ctx) })
}

// tightAfterCompression reports whether space is short even without the backlog, which
// must not cost a workspace its history.
func (k *Keeper) tightAfterCompression(ctx context.Context) bool {
	if k.store.Uncompressed() > 0 && k.space.tight(ctx) {
		_ = k.store.Compress(ctx, nil) // compressLoop reports failures
		k.space.forget()
	}
	return k.space.tight(ctx)
}

// pacer slows background work down while busy, and stops it while blocked.
type pacer struct {
	busy, blocked func() bool
	sliceEnds     time.Time
}

func (p *pacer) yield(ctx context.Context) {
	if !time.Now().Before(p.sliceEnds) {
		for rests := 0; rests < maxRests && p.busy(); rests++ {
			pause.For(ctx, compressSlice)
		}
		p.sliceEnds = time.Now().Add(compressSlice)
	}
	for p.blocked() && ctx.Err() == nil {
		pause.For(ctx, compressSlice)
	}
}

package imagestore

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"skerry.internal/cas"
)

// evictor keeps the images of a Store within their space.
type evictor struct {
	cfg     *Config
	cas     *cas.Store
	catalog *catalog
	trees   *trees
	spools  *spools
	holds   *holds
	metrics *metrics
	log     *slog.Logger
	// life is the Store's. A removal runs under it, so that it does not stop halfway.
	life context.Context //nolint:containedctx // as long as the store
	wake chan struct{}

	evicting   sync.Mutex
	footprints atomic.Pointer[footprints]
	// started: all images in use are held. unreclaimed: an evicted image may still take space in the CAS.
	started, unreclaimed atomic.Bool
	// grown counts the bytes since the last request for an eviction.
	grown atomic.Int64
}

func (v *evictor) request() {
	select {
	case v.wake <- struct{}{}:
	default:
	}
}

func (v *evictor) report(what string, err error) {
	if err != nil && v.life.Err() == nil {
		v.log.Error(what, "err", err)
	}
}

// admit is Config.Admit, but evicts what it can before it refuses.
func (v *evictor) admit(ctx context.Context, agent string) error {
	refusal := v.cfg.Admit(ctx, agent)
	if refusal == nil || !v.started.Load() || !v.cfg.LowOnSpace(ctx) {
		return refusal
	}
	v.report("image eviction failed", v.evict(v.life, time.Now())) //nolint:contextcheck // see life
	if v.cfg.Admit(ctx, agent) == nil {
		return nil
	}
	err := v.evictUsed(ctx)
	if v.unreclaimed.Swap(false) {
		err = errors.Join(err, v.cfg.Reclaim(ctx))
	}
	v.report("the space of evicted images is not free yet", err)
	return v.cfg.Admit(ctx, agent)
}

// grew requests an eviction for each twentieth of the cache that is written, and sooner if space is low.
func (v *evictor) grew(ctx context.Context, bytes int64) {
	const whenLow = 32 << 20
	grown, limit := v.grown.Add(bytes), v.cfg.Settings().CacheBytes
	if limit > 0 && grown > limit/20 || grown > whenLow && v.cfg.LowOnSpace(ctx) {
		v.grown.Store(0)
		v.request()
	}
}

// freeSpace follows a deletion. It collects garbage only if somebody may be waiting for the space.
func (v *evictor) freeSpace(ctx context.Context) {
	low := v.cfg.LowOnSpace(ctx)
	err := v.removeOrphans(v.life)
	if err == nil && low {
		err = v.cfg.Reclaim(ctx)
	}
	if err != nil && ctx.Err() == nil {
		v.log.WarnContext(ctx, "the space of a deleted image is not free yet", "err", err)
	}
}

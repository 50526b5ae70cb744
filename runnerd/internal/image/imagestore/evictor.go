package imagestore

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"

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
	// started is set when all images in use are held.
	started atomic.Bool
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

// grew requests an eviction for each twentieth of the cache that is written, and sooner if space is low.
func (v *evictor) grew(ctx context.Context, bytes int64) {
	const whenLow = 32 << 20
	grown, limit := v.grown.Add(bytes), v.cfg.Settings().CacheBytes
	if limit > 0 && grown > limit/20 || grown > whenLow && v.cfg.LowOnSpace(ctx) {
		v.grown.Store(0)
		v.request()
	}
}

package imagestore

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// garbage estimates what removed images and failed jobs still take in the CAS.
type garbage struct {
	// collections counts those that have begun.
	collections atomic.Int64

	mu    sync.Mutex
	bytes int64
	// since is when the oldest of it was added.
	since time.Time
}

func (g *garbage) add(bytes int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.bytes == 0 {
		g.since = time.Now()
	}
	g.bytes += bytes
}

func (g *garbage) size() (bytes int64, since time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.bytes, g.since
}

// mayExist is true until the first collection, because an earlier daemon may have left garbage.
func (g *garbage) mayExist() bool {
	bytes, _ := g.size()
	return bytes > 0 || g.collections.Load() == 0
}

// collect returns the bytes that it has freed. Calls must not overlap.
func (g *garbage) collect(ctx context.Context, reclaim func(context.Context) (int64, error)) (int64, error) {
	bytes, _ := g.size()
	g.collections.Add(1)
	freed, err := reclaim(ctx)
	if ctx.Err() == nil { // a failure would only repeat, so the store's own collections take over
		g.add(-bytes)
	}
	return freed, err
}

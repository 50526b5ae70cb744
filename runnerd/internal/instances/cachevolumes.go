package instances

import (
	"context"
	"time"

	"skerry.internal/internal/api/instancerecord"
	"skerry.internal/internal/base/pause"
)

// evictEvery is longer than the age of the figures for free space, so each eviction sees the effect of the last.
const evictEvery = 2 * time.Second

// EvictCaches deletes the builds' cache volumes that are due, least recently used first, until ctx ends.
func (n NamedVolumes) EvictCaches(ctx context.Context, due func(idle time.Duration) bool) {
	for pause.For(ctx, evictEvery) {
		v, idle := n.idlestCache()
		if v == nil || !due(idle) {
			continue
		}
		if err := n.Delete(ctx, v.agent, v.name); err != nil && ctx.Err() == nil {
			n.m.cfg.Log.WarnContext(ctx, "build cache not evicted", "volume", v.id, "err", err)
		}
	}
}

func (n NamedVolumes) idlestCache() (found *volume, idle time.Duration) {
	n.m.mu.Lock()
	defer n.m.mu.Unlock()
	now := time.Now()
	for _, v := range n.m.named {
		if since := now.Sub(v.released); since > idle && len(v.users) == 0 && instancerecord.IsCacheVolume(v.name) {
			found, idle = v, since
		}
	}
	return found, idle
}

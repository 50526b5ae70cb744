// Package upkeep keeps the content store of a runner in order while it works:
// it collects what nothing needs any more, reads everything again at a set
// rate to find damage early, and refuses new work before the disk is full.
//
// It also lets bulk writes skip compression while there is ample space, and compresses
// their data afterwards. That work yields by sleeping, not by a low priority: a starved
// thread would hold the store's locks and one of the Go scheduler's processors.
package upkeep

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"skerry.internal/cas"
	"skerry.internal/runnerd/internal/files/arrival"
	"skerry.internal/runnerd/internal/files/homelimits"
)

// Config is what an operator may choose.
type Config struct {
	// CollectEvery is the time between two collections; 0: collections happen
	// under pressure only.
	CollectEvery time.Duration
	// KeepSnapshots is how many of its latest snapshots each workspace keeps; 0
	// keeps all. MinSnapshots is how many when space is short. Each at least 2:
	// the latest and what it is compared with.
	KeepSnapshots, MinSnapshots int
	// ScrubEvery is the time between two full readings of the store; 0: never.
	ScrubEvery time.Duration
	// ScrubRate bounds a reading, in bytes a second; 0: unbounded.
	ScrubRate int64
	// MaxBytes bounds the store's packs on disk, MaxObjects their objects; 0: no
	// bound.
	MaxBytes, MaxObjects int64
	// MinFree is how many bytes of the data directory's file system stay free;
	// MinFreeInodes is how many inodes do. 0: no bound.
	MinFree, MinFreeInodes int64
	// Within follows their keys in errors. It names the settings that restrict the store's Statfs.
	Within string
}

// Record keeps small values over a restart.
type Record interface {
	// Meta gives "" for a key that was never set.
	Meta(ctx context.Context, key string) (string, error)
	SetMeta(ctx context.Context, values map[string]string) error
}

const (
	metaCollected = "store_collected"
	metaScrubbed  = "store_scrubbed"
	// checkEvery is how often the keeper looks at the disk.
	checkEvery = 5 * time.Second
	// pressureEvery bounds how often a full disk starts a collection: one that
	// freed nothing frees nothing a moment later.
	pressureEvery = time.Minute
	// rewriteAfterErasure frees packs that deleted data shares with live data.
	rewriteAfterErasure = 90
	// passesAfterErasure: a recent use protects an object for two passes, the third
	// moves its pack to the trash, and the fourth empties that.
	passesAfterErasure = 4
	// followUpAfter: a second collection frees what work in flight protected from the first.
	followUpAfter = 15 * time.Minute
)

// Keeper does the upkeep of one store, which it does not own.
type Keeper struct {
	store   *cas.Store
	record  Record
	dir     string
	cfg     Config
	log     *slog.Logger
	metrics *metrics

	dropAfter time.Duration
	drop      func(context.Context, time.Duration)

	cancel context.CancelFunc
	done   sync.WaitGroup
	space  spaceWatch
	// requested passes CollectSoon to collectLoop, which alone uses release and erased.
	requested atomic.Pointer[func()]
	release   func()
	erased    bool
	// reclaimAt holds the earliest time for the next Reclaim, unless one is running.
	reclaimAt chan time.Time
	// collecting counts the series of garbage collections in flight. Compression waits for
	// them, because garbage that it moved to a new pack would survive the series.
	collecting atomic.Int32
}

// New makes a keeper of the store that lies on dir's file system. Nothing
// happens before Start.
func New(store *cas.Store, record Record, dir string, cfg Config, log *slog.Logger, reg prometheus.Registerer) *Keeper {
	k := &Keeper{store: store, record: record, dir: dir, cfg: cfg, log: log, metrics: newMetrics(reg)}
	k.space, k.reclaimAt = spaceWatch{keeper: k}, make(chan time.Time, 1)
	k.reclaimAt <- time.Time{}
	return k
}

// Start begins the work, until Close.
func (k *Keeper) Start() {
	ctx, cancel := context.WithCancel(context.Background())
	k.cancel = cancel
	k.allowDeferral(ctx)
	k.done.Go(func() { k.compressLoop(ctx) })
	k.done.Go(func() { k.collectLoop(ctx) })
	k.done.Go(func() { releaseMemory(ctx) })
	if k.dropAfter > 0 {
		k.done.Go(func() { k.idleLoop(ctx) })
	}
	if k.cfg.ScrubEvery > 0 {
		k.done.Go(func() { k.scrubLoop(ctx) })
	}
}

// CollectSoon requests a garbage collection that frees deleted data. It does not wait.
// release is called before each pass, to drop caches that would protect the data.
func (k *Keeper) CollectSoon(release func()) { k.requested.Store(&release) }

// DropIdle calls drop regularly until Close, unless after is 0. Call it before Start.
func (k *Keeper) DropIdle(after time.Duration, drop func(context.Context, time.Duration)) {
	k.dropAfter, k.drop = after, drop
}

func (k *Keeper) idleLoop(ctx context.Context) {
	tick := time.NewTicker(min(k.dropAfter, time.Minute))
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			k.drop(ctx, k.dropAfter)
		}
	}
}

// Close ends the work and waits for it. Interrupted work leaves the store whole.
func (k *Keeper) Close() {
	if k.cancel != nil {
		k.cancel()
	}
	k.done.Wait()
}

func (k *Keeper) collectLoop(ctx context.Context) {
	last := k.lastTime(ctx, metaCollected, k.metrics.collected)
	if last.IsZero() { // a new store: the first period begins now
		last = time.Now()
		k.remember(ctx, metaCollected, last)
	}
	tick := time.NewTicker(k.tick())
	defer tick.Stop()
	var tried, followUp time.Time
	for {
		if release := k.requested.Swap(nil); release != nil {
			k.release, k.erased, followUp = *release, true, time.Now().Add(followUpAfter)
		} else if !followUp.IsZero() && time.Now().After(followUp) {
			k.erased, followUp = true, time.Time{}
		}
		tight := k.tightAfterCompression(ctx)
		due := k.cfg.CollectEvery > 0 && time.Since(last) >= k.cfg.CollectEvery
		if (due || tight || k.erased) && time.Since(tried) >= k.cfg.pause() {
			tried = time.Now()
			if k.collect(ctx, tight) {
				last = tried
				k.setTime(ctx, metaCollected, last, k.metrics.collected)
			}
			k.space.forget()
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// pause is the least time between two tries.
func (c *Config) pause() time.Duration {
	if c.CollectEvery > 0 {
		return min(pressureEvery, c.CollectEvery)
	}
	return pressureEvery
}

// tick is how often the loop looks: a short period is kept too.
func (k *Keeper) tick() time.Duration {
	if k.cfg.CollectEvery > 0 {
		return min(checkEvery, max(k.cfg.CollectEvery, 100*time.Millisecond))
	}
	return checkEvery
}

// collect runs one collection; when space is short, with less history kept and
// two more passes: one finds what was written since the last, one empties the
// trash.
func (k *Keeper) collect(ctx context.Context, tight bool) bool {
	k.collecting.Add(1)
	defer k.collecting.Add(-1)
	keep, passes := k.cfg.KeepSnapshots, 1
	if tight {
		keep, passes = k.cfg.MinSnapshots, 3
	}
	options := cas.GCOptions{Keep: func(head string) int { return k.snapshotsToKeep(ctx, head, keep) }, Uncounted: arrival.Is}
	release := func() {}
	if k.erased {
		passes, options.RewriteBelow, release, k.erased = passesAfterErasure, rewriteAfterErasure, k.release, false
	}
	for range passes {
		release()
		rep, err := k.store.GC(ctx, options)
		if ctx.Err() != nil {
			return false
		}
		k.metrics.collection(rep, err)
		if err != nil {
			k.log.Error("collection failed", "err", err)
			return false
		}
		k.log.Info("collection ended", "kept", rep.Kept, "removed", rep.Removed, "bytes_freed", rep.BytesFreed, "bytes_moved", rep.BytesMoved,
			"seconds", rep.Duration.Seconds(), "space_short", tight, "snapshots_kept", keep)
	}
	return true
}

// snapshotsToKeep gives a visiting workspace its home runner's number, because it returns there with the history that remains.
// A visitor's branches keep all of theirs: they share commits with it, and a cut applies to every history that has the commit.
func (k *Keeper) snapshotsToKeep(ctx context.Context, head string, own int) int {
	const all = 0
	workspace, _, isBranch := strings.Cut(head, "@")
	home, err := homelimits.Read(ctx, k.record, workspace)
	switch {
	case err != nil:
		return all
	case home == nil:
		return own
	case isBranch:
		return all
	}
	return int(home.GetKeepSnapshots())
}

func (k *Keeper) scrubLoop(ctx context.Context) {
	last := k.lastTime(ctx, metaScrubbed, k.metrics.scrubbed)
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(time.Until(last.Add(k.cfg.ScrubEvery))):
		}
		began := time.Now()
		last = began // also after a failure: the next try is a period away
		if k.scrub(ctx) {
			k.setTime(ctx, metaScrubbed, began, k.metrics.scrubbed)
		}
	}
}

func (k *Keeper) scrub(ctx context.Context) bool {
	var before cas.ScrubProgress
	_, err := k.store.Scrub(ctx, cas.ScrubOptions{BytesPerSecond: k.cfg.ScrubRate, Progress: func(p cas.ScrubProgress) {
		k.metrics.scrubBytes.Add(float64(p.Bytes - before.Bytes))
		k.metrics.damaged.Add(float64(p.Damaged - before.Damaged))
		before = p
		if p.Last != nil {
			k.log.Error("the store has a damaged record", "object", p.Last.Digest.String(), "pack", p.Last.Pack, "offset", p.Last.Offset, "reason", p.Last.Reason)
		}
	}})
	switch {
	case ctx.Err() != nil:
		return false
	case err != nil:
		k.log.Error("scrub failed", "err", err)
		return false
	}
	k.log.Info("scrub ended", "records", before.Records, "bytes", before.Bytes, "damaged", before.Damaged)
	return true
}

// lastTime reads when something was last done. A record that cannot be read
// only makes it be done again.
func (k *Keeper) lastTime(ctx context.Context, key string, gauge prometheus.Gauge) time.Time {
	text, err := k.record.Meta(ctx, key)
	if err != nil && !errors.Is(err, context.Canceled) {
		k.log.Warn("time of the last upkeep not readable", "key", key, "err", err)
	}
	t, err := time.Parse(time.RFC3339, text)
	if err != nil || t.After(time.Now()) {
		return time.Time{}
	}
	gauge.Set(float64(t.Unix()))
	return t
}

func (k *Keeper) setTime(ctx context.Context, key string, t time.Time, gauge prometheus.Gauge) {
	gauge.Set(float64(t.Unix()))
	k.remember(ctx, key, t)
}

func (k *Keeper) remember(ctx context.Context, key string, t time.Time) {
	if err := k.record.SetMeta(ctx, map[string]string{key: t.UTC().Format(time.RFC3339)}); err != nil && ctx.Err() == nil {
		k.log.Warn("time of the upkeep not recorded", "key", key, "err", err)
	}
}

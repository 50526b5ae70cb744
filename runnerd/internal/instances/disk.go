package instances

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/resources"
)

// size is an amount of disk space.
type size struct {
	Bytes   int64 `json:"bytes"`
	Entries int64 `json:"entries"`
}

// measurement is a layer's size at one time.
type measurement struct {
	size
	at time.Time
	// written is the watcher's count at that time.
	written size
}

const (
	watchEvery = time.Second
	// recountAfter limits how long space that others free can hide a layer's growth.
	recountAfter = 10 * time.Minute
	// fillHorizon is in looks. All instances are measured if the disk would be full by then.
	fillHorizon = 5
	// overrun is how much an instance that is over its limit may add, so that it can start and delete files.
	overrunBytes, overrunEntries = 1 << 20, 1000
)

// watcher measures a layer only when the free space has fallen by enough to bring it to its
// limit, so idle instances cost nothing.
type watcher struct {
	m *Manager
	// written sums the falls in free space.
	free, written size
}

// Watch enforces disk limits and deletes expired instances until Close.
func (m *Manager) Watch() {
	w := &watcher{m: m, free: freeSpace(m.cfg.Dir)}
	m.wg.Go(func() {
		for tick := time.Tick(watchEvery); ; {
			select {
			case <-m.ctx.Done():
				return
			case <-tick:
				w.look()
				m.removeExpired()
				m.pauseExpired()
			}
		}
	})
}

func freeSpace(dir string) size {
	var fs unix.Statfs_t
	_ = unix.Statfs(dir, &fs) // zero makes the watcher measure
	return size{int64(fs.Bavail) * fs.Bsize, int64(fs.Ffree)}
}

func (m *Manager) removeExpired() {
	now := time.Now()
	for _, x := range m.where(func(x *Instance) bool {
		return x.run == nil && (x.Deleting || x.status.Expires != nil && x.status.Expires.AsTime().Before(now)) && len(x.busy) == 0 && x.retryAt.Before(now)
	}) {
		x.update(func() { x.retryAt = now.Add(time.Minute) })
		m.wg.Go(x.discard)
	}
}

func (w *watcher) look() {
	limits, free := w.m.cfg.Limits(), freeSpace(w.m.cfg.Dir)
	freed := free.Bytes > w.free.Bytes || free.Entries > w.free.Entries
	fall := size{max(w.free.Bytes-free.Bytes, 0), max(w.free.Entries-free.Entries, 0)}
	w.free, w.written = free, size{w.written.Bytes + fall.Bytes, w.written.Entries + fall.Entries}
	filling := fall.Bytes > 0 && free.Bytes-fillHorizon*fall.Bytes < limits.KeepFree
	var fastest *Instance
	var most int64
	for _, x := range w.m.where(func(x *Instance) bool {
		return x.Created && x.run != nil && x.run.stop == nil && (filling || freed && x.Allowed != size{} || w.due(x, limits))
	}) {
		grown, recent := w.check(x, limits)
		if recent && grown > most {
			fastest, most = x, grown
		}
	}
	if fastest != nil && filling && 2*most >= fall.Bytes && freeSpace(w.m.cfg.Dir).Bytes-2*fall.Bytes < limits.KeepFree {
		fastest.requestStop(stopRequest{causeDisk, "it was about to fill the runner's disk", true})
	}
}

func (x *Instance) limit(limits Limits) size {
	const unlimited = 1 << 62
	return size{cmp.Or(x.DiskLimit, limits.Bytes, unlimited), cmp.Or(limits.Entries, unlimited)}
}

// due needs the Manager's lock.
func (w *watcher) due(x *Instance, limits Limits) bool {
	limit, last := x.limit(limits), x.disk
	if time.Since(cmp.Or(last.at, x.status.Created.AsTime())) > recountAfter {
		limit = size{}
	}
	return w.written.Bytes-last.written.Bytes > max(limit.Bytes-last.Bytes, overrunBytes) ||
		w.written.Entries-last.written.Entries > max(limit.Entries-last.Entries, overrunEntries)
}

// check stops an instance that has grown past its limit. recent says that grown is since the last look.
func (w *watcher) check(x *Instance, limits Limits) (grown int64, recent bool) {
	var limit, allowed size
	var before measurement
	x.update(func() { limit, before, allowed = x.limit(limits), x.disk, x.Allowed })
	now, err := x.measure(w.m.ctx)
	x.update(func() { x.disk.written = w.written })
	if err != nil {
		w.m.cfg.Log.Warn("instance not measured", "instance", x.id, "err", err)
		return 0, false
	}
	reason := ""
	if now.Bytes > max(limit.Bytes, allowed.Bytes) {
		reason = fmt.Sprintf("its files took %s, over its disk limit of %s", resources.Size(now.Bytes), resources.Size(limit.Bytes))
	} else if now.Entries > max(limit.Entries, allowed.Entries) {
		reason = fmt.Sprintf("it had %d files, over the limit of %d", now.Entries, limit.Entries)
	}
	if reason != "" {
		r := x.requestStop(stopRequest{causeDisk, reason, true})
		if x.awaitEnd(w.m.ctx, r) == nil {
			now, _ = x.measure(w.m.ctx)
			x.update(func() { x.Allowed = size{now.Bytes + overrunBytes, now.Entries + overrunEntries} })
			_ = x.save(w.m.ctx) // without it, a restart only stops the instance sooner
		}
	}
	return now.Bytes - before.Bytes, time.Since(before.at) < fillHorizon*watchEvery
}

func (x *Instance) measure(ctx context.Context) (now size, err error) {
	if now.Bytes, now.Entries, err = x.root().Usage(ctx); err != nil {
		return size{}, err
	}
	x.update(func() {
		now = size{max(now.Bytes-x.Base.Bytes, 0), max(now.Entries-x.Base.Entries, 0)}
		x.disk.size, x.disk.at, x.status.DiskBytes = now, time.Now(), uint64(now.Bytes)
		x.Allowed = size{min(x.Allowed.Bytes, now.Bytes+overrunBytes), min(x.Allowed.Entries, now.Entries+overrunEntries)}
		if limit := x.limit(x.m.cfg.Limits()); now.Bytes <= limit.Bytes && now.Entries <= limit.Entries {
			x.Allowed = size{}
		}
	})
	return now, nil
}

// measureEvery limits how often Measure walks a layer.
const measureEvery = 10 * time.Second

// Measure updates the record's disk use, unless that is recent.
func (x *Instance) Measure(ctx context.Context) {
	due := false
	x.update(func() {
		if due = x.Created && time.Since(x.disk.at) > measureEvery; due {
			x.disk.at = time.Now()
		}
	})
	if due {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		_, _ = x.measure(ctx) // the earlier figure stays
	}
}

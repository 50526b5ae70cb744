package instances

import (
	"cmp"
	"fmt"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/api/resources"
	"skerry.internal/internal/base/pause"
	"skerry.internal/runnerd/internal/supervised"
)

const (
	watchEvery = time.Second
	// Measuring the layers that have changed takes about refreshFor, and is followed by a pause
	// that is refreshPause times as long as it took.
	refreshFor, refreshPause = 200 * time.Millisecond, 5
	// recountAfter limits how long space that others free can hide a layer's growth.
	recountAfter = 10 * time.Minute
	// overrun is how much an instance that is over its limit may add, so that it can start and delete files.
	overrunBytes, overrunEntries = 1 << 20, 1000
)

// Watch measures layers, enforces their limits and acts on expired instances until Close.
func (m *Manager) Watch() {
	w := &watcher{m: m, free: freeSpace(m.cfg.Dir)}
	for _, look := range []func(){w.look, m.removeExpired, m.pauseExpired} {
		m.wg.Go(func() {
			for pause.For(m.ctx, watchEvery) {
				look()
			}
		})
	}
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

func freeSpace(dir string) size {
	var fs unix.Statfs_t
	_ = unix.Statfs(dir, &fs) // zero makes the watcher measure
	return size{int64(fs.Bavail) * fs.Bsize, int64(fs.Ffree)}
}

// watcher keeps the layers' sizes current and within their limits. It costs nothing while the
// free space stays the same.
type watcher struct {
	m    *Manager
	free size
	// changed says that the free space has changed since the last refresh, and resume is when the next is due.
	changed bool
	resume  time.Time
}

func (w *watcher) look() {
	m, free := w.m, freeSpace(w.m.cfg.Dir)
	m.mu.Lock()
	m.layers.written.Bytes += max(w.free.Bytes-free.Bytes, 0)
	m.layers.written.Entries += max(w.free.Entries-free.Entries, 0)
	m.mu.Unlock()
	w.changed = w.changed || free != w.free
	w.free = free
	if began := time.Now(); began.After(w.resume) {
		if w.changed {
			m.layers.noteWork(m.ctx)
		}
		m.layers.measureChanged(m.ctx, refreshFor, nil)
		w.changed, w.resume = false, time.Now().Add(refreshPause*time.Since(began))
	}
	live := func(x *Instance) bool { return x.Created && x.run != nil && !x.run.stopping() }
	for _, x := range m.where(func(x *Instance) bool { return live(x) && diskUse{x}.mayBeOverLimit() }) {
		diskUse{x}.measure(m.ctx)
	}
	for _, x := range m.where(func(x *Instance) bool { return live(x) && diskUse{x}.excess() != "" }) {
		diskUse{x}.stopForSize()
	}
}

// diskUse measures one instance's layer and keeps it within its limits.
type diskUse struct{ instance *Instance }

func (d diskUse) limit() size {
	const unlimited = 1 << 62
	limits := d.instance.m.cfg.Limits()
	return size{cmp.Or(d.instance.DiskLimit, limits.Bytes, unlimited), cmp.Or(limits.Entries, unlimited)}
}

// mayBeOverLimit reports whether the fall in free space could have brought the layer to its
// limit. It needs the Manager's lock.
func (d diskUse) mayBeOverLimit() bool {
	limit, last, written := d.limit(), d.instance.disk, d.instance.m.layers.written
	if time.Since(last.at) > recountAfter {
		limit = size{}
	}
	return written.Bytes-last.written.Bytes > max(limit.Bytes-last.limited().Bytes, overrunBytes) ||
		written.Entries-last.written.Entries > max(limit.Entries-last.limited().Entries, overrunEntries)
}

// excess describes the limit that the layer has passed, or returns "". It needs the Manager's lock.
func (d diskUse) excess() string {
	switch limit, now := d.limit(), d.instance.disk.limited(); {
	case now.Bytes > max(limit.Bytes, d.instance.Allowed.Bytes):
		return fmt.Sprintf("its files took %s, over its disk limit of %s", resources.Size(now.Bytes), resources.Size(limit.Bytes))
	case now.Entries > max(limit.Entries, d.instance.Allowed.Entries):
		return fmt.Sprintf("it had %d files, over the limit of %d", now.Entries, limit.Entries)
	}
	return ""
}

func (d diskUse) stopForSize() {
	x := d.instance
	var reason string
	x.update(func() { reason = d.excess() })
	if reason == "" || x.awaitEnd(x.m.ctx, x.requestStop(supervised.Stop{Cause: causeDisk, Reason: reason, Kill: true})) != nil {
		return
	}
	d.measure(x.m.ctx)
	x.update(func() { x.Allowed = x.disk.limited().withOverrun() })
	_ = x.save(x.m.ctx) // without it, a restart only stops the instance sooner
}

func (s size) withOverrun() size { return size{s.Bytes + overrunBytes, s.Entries + overrunEntries} }

// limitGrowth updates Allowed after a measurement. It needs the Manager's lock.
func (d diskUse) limitGrowth() {
	x := d.instance
	now := x.disk.limited()
	switch limit, most := d.limit(), now.withOverrun(); {
	case now.Bytes <= limit.Bytes && now.Entries <= limit.Entries:
		x.Allowed = size{}
	case x.run == nil:
		x.Allowed = most
	default:
		x.Allowed = size{min(x.Allowed.Bytes, most.Bytes), min(x.Allowed.Entries, most.Entries)}
	}
}

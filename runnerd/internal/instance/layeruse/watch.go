package layeruse

import (
	"cmp"
	"context"
	"time"

	"skerry.internal/internal/base/pause"
	"skerry.internal/runnerd/internal/instance/instancestate"
)

const (
	watchEvery = time.Second
	// refreshFor is about how long one refresh measures the layers that may have changed.
	refreshFor = 200 * time.Millisecond
	// recountAfter limits how long space that others free can hide a layer's growth.
	recountAfter = 10 * time.Minute
)

// Watch keeps the sizes current and within their limits until ctx ends. The limits do not wait for a
// refresh: enforce measures a layer as soon as the fall in free space could have brought it to its limit.
func (t *Tracker) Watch(ctx context.Context) {
	last, changed := t.cfg.Disk.Free(), false
	var refreshes pace
	for pause.For(ctx, watchEvery) {
		free := t.cfg.Disk.Free()
		t.mu.Lock()
		t.written.Bytes += max(last.Bytes-free.Bytes, 0)
		t.written.Entries += max(last.Entries-free.Entries, 0)
		t.mu.Unlock()
		refreshes.earn(last, free)
		changed = changed || free != last
		last = free
		if began := time.Now(); refreshes.due(began) {
			if changed {
				t.noteWork(ctx)
			}
			t.measureChanged(ctx, refreshFor, nil)
			changed = false
			refreshes = pace{ended: time.Now(), took: time.Since(began)}
		}
		t.enforce(ctx)
	}
}

func (t *Tracker) enforce(ctx context.Context) {
	writes := func(s state) bool { return s.created && s.record.Continues() }
	for _, s := range t.where(func(s state) bool { return writes(s) && t.mayBeOverLimit(s) }) {
		t.measure(ctx, s.entry, false)
	}
	for _, s := range t.where(func(s state) bool { return writes(s) && t.excess(s) != "" }) {
		t.mu.Lock()
		reason := t.excess(s.entry.state()) // the previous stop took time
		t.mu.Unlock()
		if reason != "" && s.entry.Stop(ctx, kill(reason)) == nil {
			t.measure(ctx, s.entry, true)
		}
	}
}

// Limit returns the limit of an instance's layer and writable volumes together.
func (t *Tracker) Limit(r *instancestate.Record) instancestate.Size {
	const unlimited = 1 << 62
	limit := t.cfg.Limit()
	return instancestate.Size{Bytes: cmp.Or(r.DiskLimit, limit.Bytes, unlimited), Entries: cmp.Or(limit.Entries, unlimited)}
}

func (t *Tracker) excess(s state) string { return s.record.Excess(s.limited(), t.Limit(s.record)) }

// mayBeOverLimit reports whether the fall in free space could have brought a layer to its limit. It needs mu.
func (t *Tracker) mayBeOverLimit(s state) bool {
	limit := t.Limit(s.record)
	if time.Since(s.at) > recountAfter {
		limit = instancestate.Size{}
	}
	return t.written.Bytes-s.written.Bytes > max(limit.Bytes-s.limited().Bytes, instancestate.OverrunBytes) ||
		t.written.Entries-s.written.Entries > max(limit.Entries-s.limited().Entries, instancestate.OverrunEntries)
}

package cas

import (
	"sync"
	"sync/atomic"
	"time"

	"skerry.internal/cas/internal/object"
)

const (
	// Writes are small until they exceed a burst of 1/burstsPerPack of a pack in burstPeriod.
	burstsPerPack = 16
	burstPeriod   = 2 * time.Second
	// An append that takes slowAppend has stalled: compressing a pack takes about as long.
	// A second stall within stallMemory shows a slow disk, and writers then compress for
	// slowDiskFactor times its length.
	slowAppend     = 500 * time.Millisecond
	stallMemory    = 2 * time.Second
	slowDiskFactor = 3
	// longQueue is the number of appending writers from which another would only wait.
	longQueue = 4
)

// DeferCompression lets bulk writes store up to that many more bytes of file content
// uncompressed, so that they finish sooner. Each call replaces the last allowance.
// The caller must run Compress to get the space back.
func (s *Store) DeferCompression(bytes int64) {
	s.deferral.mu.Lock()
	defer s.deferral.mu.Unlock()
	s.deferral.allowance = bytes
	s.deferral.enabled.Store(true)
}

// deferral decides which writes leave their compression to Compress.
type deferral struct {
	burst     int64
	now       func() time.Time
	enabled   atomic.Bool
	appending atomic.Int32

	mu        sync.Mutex
	allowance int64
	burstLeft int64
	burstEnds time.Time
	slowUntil time.Time
}

// admit reports whether to store size bytes uncompressed.
func (d *deferral) admit(size int64) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	now := d.now()
	if size > d.allowance || now.Before(d.slowUntil) || d.appending.Load() >= longQueue {
		return false
	}
	if now.After(d.burstEnds) {
		d.burstLeft = d.burst
		d.burstEnds = now.Add(burstPeriod)
	}
	d.burstLeft -= size
	if d.burstLeft >= 0 {
		return false
	}
	d.allowance -= size
	return true
}

func (d *deferral) beginAppend() time.Time {
	d.appending.Add(1)
	return d.now()
}

func (d *deferral) endAppend(began time.Time) {
	d.appending.Add(-1)
	now := d.now()
	took := now.Sub(began)
	if took < slowAppend {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case began.Before(d.slowUntil): // another writer has reported this stall
	case began.Before(d.slowUntil.Add(stallMemory)):
		d.slowUntil = now.Add(slowDiskFactor * took)
	default:
		d.slowUntil = now
	}
}

// appendContent stores content, whose raw header is h, and compresses it now or later.
func (s *Store) appendContent(h object.RecordHeader, content []byte, rides bool) (bool, error) {
	if h.IsRawContent() && s.deferral.admit(int64(h.Size)) {
		began := s.deferral.beginAppend()
		defer s.deferral.endAppend(began)
		return s.writer.AppendDeferred(h, content)
	}
	scratch := object.NewScratch()
	defer scratch.Release()
	h, payload := scratch.Compress(h, content)
	return s.writer.Append(h, payload, rides)
}

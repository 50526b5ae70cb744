package cas

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"time"

	"skerry.internal/cas/internal/packfile"
	"skerry.internal/cas/internal/packindex"
)

// ScrubOptions says how to scrub.
type ScrubOptions struct {
	// BytesPerSecond bounds how fast packs are read; 0: as fast as they come.
	BytesPerSecond int64
	// Progress is called after each pack and for each damage, from the
	// scrubbing goroutine. May be nil.
	Progress func(ScrubProgress)
}

// ScrubProgress counts what a scrub did so far, for metrics.
type ScrubProgress struct {
	Packs, Records int64
	Bytes          int64   // of packs read
	Damaged        int64   // records
	Last           *Damage // the damage that this call is about; nil after a pack
}

// Scrub reads each pack once, the open one as far as it is written by now, and
// checks every record against its digest, slowly. Damage is logged, reported and remembered: putting the same
// content again heals it. Collections and writers go on meanwhile; a pack
// that a collection removes is passed over.
func (s *Store) Scrub(ctx context.Context, o ScrubOptions) (ScrubProgress, error) {
	release, err := s.enter(ctx)
	if err != nil {
		return ScrubProgress{}, err
	}
	defer release()
	c := &scrubber{ctx: ctx, store: s, opt: o, start: time.Now(), met: make(map[packindex.Loc]bool)}
	if c.opt.Progress == nil {
		c.opt.Progress = func(ScrubProgress) {}
	}
	open := s.writer.End()
	seqs, err := packfile.List(s.packDir())
	for _, seq := range seqs {
		switch {
		case err != nil:
		case s.index.Covers(seq):
			err = c.pack(seq, math.MaxInt64)
		case seq == open.Seq:
			err = c.pack(seq, open.Off)
		}
	}
	if err == nil {
		err = c.lost()
	}
	if err != nil {
		return c.sum, fmt.Errorf("scrub: %w", err)
	}
	return c.sum, nil
}

// lost reports the records that no pack has.
func (c *scrubber) lost() error {
	c.store.maint.RLock()
	lost, err := c.store.lostRecords()
	c.store.maint.RUnlock()
	lost = c.store.current(lost)
	c.store.noteAllDamage(lost)
	for _, e := range lost {
		if c.met[packindex.Loc{Pack: e.Loc.Pack, Off: e.Loc.Off}] {
			continue
		}
		c.report(&Damage{Digest{e.Digest}, e.Loc.Pack, e.Loc.Off, lostReason})
	}
	return err
}

func (c *scrubber) report(d *Damage) {
	c.met[packindex.Loc{Pack: d.Pack, Off: d.Offset}] = true
	c.sum.Damaged++
	report := c.sum
	report.Last = d
	c.opt.Progress(report)
}

type scrubber struct {
	ctx   context.Context //nolint:containedctx // lives as long as the call
	store *Store
	opt   ScrubOptions
	start time.Time
	sum   ScrubProgress
	dead  map[int64]bool
	met   map[packindex.Loc]bool // reported
}

// pack checks the records of a pack that lie before most.
func (c *scrubber) pack(seq uint64, most int64) error {
	f, err := os.Open(filepath.Join(c.store.packDir(), packfile.Name(seq)))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if c.dead, err = c.store.meta.DeadOffsets(seq); err != nil {
		return err
	}
	sc := packfile.NewScanner(&pacedReader{c, f}, packfile.HeaderSize, min(most, info.Size()))
	err = sc.ScanAll(
		func(rec packfile.Scanned) error {
			c.sum.Records++
			if _, err := rec.Header.Open(rec.Payload); err != nil {
				c.damage(seq, &packfile.Damage{Off: rec.Off, Header: rec.Header, Reason: err.Error()})
			}
			return c.ctx.Err()
		},
		func(d *packfile.Damage) { c.damage(seq, d) })
	if err == nil {
		c.sum.Packs++
		c.opt.Progress(c.sum)
	}
	return err
}

// damage reports a record, unless a collection removed it or it was repaired.
func (c *scrubber) damage(seq uint64, d *packfile.Damage) {
	if c.dead[d.Off] {
		return
	}
	digest := d.Header.Digest
	if digest.IsZero() {
		digest = c.store.index.DigestAt(seq, d.Off)
	}
	if l, ok := c.store.index.Find(digest); ok && l.Pack == seq && l.Off == d.Off {
		c.store.noteDamage(Digest{digest}, l)
	} else if ok && !c.store.isDamaged(Digest{digest}) {
		return // a good record has replaced it
	} else if !ok {
		c.store.raiseDoubt() // what it held is missing, and may be needed
	}
	c.report(&Damage{Digest{digest}, seq, d.Off, d.Reason})
}

// pacedReader reads no faster than the scrub may.
type pacedReader struct {
	c *scrubber
	r io.ReaderAt
}

// ReadAt implements io.ReaderAt.
func (p *pacedReader) ReadAt(b []byte, off int64) (int, error) {
	n, err := p.r.ReadAt(b, off)
	p.c.sum.Bytes += int64(n)
	if rate := p.c.opt.BytesPerSecond; rate > 0 {
		due := p.c.start.Add(time.Duration(float64(p.c.sum.Bytes) / float64(rate) * float64(time.Second)))
		if waitErr := sleepUntil(p.c.ctx, due); waitErr != nil {
			return n, waitErr
		}
	}
	return n, err
}

func sleepUntil(ctx context.Context, due time.Time) error {
	t := time.NewTimer(time.Until(due))
	defer t.Stop()
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-t.C:
		return nil
	}
}

package loan

import (
	"context"
	"fmt"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/cas"
	"skerry.internal/cas/peer"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestHowLongAReadWaits(t *testing.T) {
	const limit = time.Minute
	for name, c := range map[string]struct {
		failure          error
		lasts, pull, end time.Duration
		fails, starves   bool
	}{
		"a lender's restart": {failure: ErrNoLender, lasts: 5 * time.Second, end: 5 * time.Second},
		"a long outage":      {failure: ErrNoLender, lasts: 50 * time.Second, end: 50 * time.Second, starves: true},
		"no source":          {failure: ErrNoLender, lasts: time.Hour, end: limit, fails: true, starves: true},
		"a slow pull":        {failure: ErrNoLender, lasts: 5 * limit, pull: 5 * limit, end: 5 * limit, starves: true},
		"a failed pull":      {failure: ErrNoLender, lasts: time.Hour, pull: 2 * limit, end: 2 * limit, fails: true, starves: true},
		"a busy lender":      {failure: &peer.Error{Reason: peer.Busy}, lasts: 5 * limit, end: 5 * limit},
		"a full disk":        {failure: unix.ENOSPC, lasts: time.Hour, fails: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			p, began, starved := &Patience{limit: func() time.Duration { return limit }}, time.Now(), false
			attempt := func() error {
				starved = starved || p.Starved()
				p.Pulling.Store(time.Since(began) < c.pull)
				if time.Since(began) < c.lasts {
					return c.failure
				}
				return nil
			}
			err := p.Persist(t.Context(), attempt)
			_ = p.Persist(t.Context(), attempt) // the kernel's repetition does not wait again
			if late := time.Since(began) - c.end; late < 0 || late > 3*retries.Max || (err != nil) != c.fails || starved != c.starves || p.Starved() {
				t.Errorf("%s: %v, %v late, starved: %t", name, err, late, starved)
			}
		})
	}
}

func TestBackgroundWorkGivesWayForALimitedTime(t *testing.T) {
	for name, c := range map[string]struct{ reads, urgentAfter, want time.Duration }{
		"a start":      {4 * time.Second, time.Hour, 4*time.Second + quietAfter},
		"steady reads": {time.Hour, time.Hour, maxYield + 2*yieldStep/time.Duration(runtime.GOMAXPROCS(0))},
		"a snapshot":   {time.Hour, 7 * time.Second, 7 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			var p Pacer
			began := time.Now()
			p.NoteRead()
			err := p.Yield(t.Context(), func() bool {
				if time.Since(began) <= c.reads {
					p.NoteRead()
				}
				return time.Since(began) >= c.urgentAfter
			})
			if took := time.Since(began); err != nil || took != c.want {
				t.Errorf("%s: it waited %v: %v", name, took, err)
			}
		})
	}
}

func TestGuessesFollowWhatTheTaskDoesNow(t *testing.T) {
	var g guesses
	for phase, readsOneIn := range []int{2, 1, 3, 1} {
		for i := range 400 {
			c := chunk{digest: cas.DigestOf(fmt.Append(nil, phase, i)), size: 1 << 20}
			g.add([]cas.Ref{c.ref()})
			if i%readsOneIn == 0 {
				g.noteRead(c)
				g.noteRead(c)
			}
		}
		if g.scanning != (readsOneIn == 1) {
			t.Errorf("with one guess in %d read, it scans: %t", readsOneIn, g.scanning)
		}
	}
}

// slowRemote responds to a small request immediately, and to any other after a silence.
type slowRemote struct {
	Remote

	silence time.Duration
}

func (r slowRemote) Read(_ context.Context, refs []cas.Ref, stall time.Duration, _ func(peer.Object)) error {
	if refs[0].Size > 1 && r.silence > stall {
		return &peer.Error{Reason: peer.Stalled}
	}
	return nil
}

func TestMetadataWaitsForAnOverloadedLender(t *testing.T) {
	for silence, arrives := range map[time.Duration]bool{30 * time.Second: true, time.Hour: false} {
		lenders := Lenders{dial: func(func() *skerryv1.PullSource) Remote { return slowRemote{silence: silence} }}
		lenders.Set([]*skerryv1.ImageLender{{}})
		err := lenders.AnySlow(t.Context(), func(l *Lender) error {
			_, _ = l.Objects(t.Context(), []cas.Ref{{Size: 1}})
			_, err := l.Objects(t.Context(), []cas.Ref{{Size: 2}})
			return err
		})
		if (err == nil) != arrives {
			t.Errorf("after a silence of %v: %v", silence, err)
		}
	}
}

package loan

import (
	"context"
	"sync/atomic"
	"time"

	"skerry.internal/cas/peer"
	"skerry.internal/internal/base/pause"
	"skerry.internal/internal/base/retry"
)

const (
	// minPatience applies if images.retry_for is shorter.
	minPatience = 5 * time.Second
	// starvedAfter is longer than the restart of a lender's daemon, which is no reason to ask a registry.
	starvedAfter = 10 * time.Second
	// hopelessFor is how long after a final failure the next ones are final immediately. The kernel repeats a failed read.
	hopelessFor = 5 * time.Second
)

var retries = retry.Backoff{First: 20 * time.Millisecond, Max: 500 * time.Millisecond}

// Patience decides how long the work on one image waits for a source. It is safe for concurrent use.
type Patience struct {
	// Pulling is set while a registry is asked. No failure is final meanwhile.
	Pulling atomic.Bool

	limit func() time.Duration
	// starved counts the calls that have been failing for long.
	starved atomic.Int32
	// gaveUp is in Unix nanoseconds.
	gaveUp atomic.Int64
}

// Starved reports whether work needs another source than the lenders.
func (p *Patience) Starved() bool { return p.starved.Load() > 0 }

// Persist repeats an attempt until it succeeds, or has failed for too long. A busy lender is no failure.
func (p *Patience) Persist(ctx context.Context, attempt func() error) error {
	var since time.Time
	starved := false
	for failures := 1; ; failures++ {
		pulling := p.Pulling.Load() // first, so that an attempt follows the end of the pull
		err := attempt()
		if err == nil || isLocal(err) {
			return err
		}
		busy := peer.ReasonOf(err) == peer.Busy
		if since.IsZero() || busy {
			since = time.Now()
		}
		limit := max(p.limit(), minPatience)
		if !busy && !pulling && p.exhausted(starved && time.Since(since) >= limit) {
			return err
		}
		if !starved && time.Since(since) >= min(starvedAfter, limit/2) {
			starved = true
			p.starved.Add(1)
			defer p.starved.Add(-1)
		}
		if !pause.For(ctx, retries.Delay(failures)) {
			return ctx.Err()
		}
	}
}

func (p *Patience) exhausted(overdue bool) bool {
	if overdue {
		p.gaveUp.Store(time.Now().UnixNano())
	}
	return time.Since(time.Unix(0, p.gaveUp.Load())) < hopelessFor
}

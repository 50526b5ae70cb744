package diskuse

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"time"

	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/base/pause"
	"skerry.internal/internal/linux/exitcause"
	"skerry.internal/runnerd/upkeep"
)

const (
	brakeEvery = 250 * time.Millisecond
	// The brake counts directories from brakeLead before it may have to act, and acts
	// only on writers that would fill the disk within brakeHorizon.
	brakeLead, brakeHorizon = 10 * time.Second, time.Minute
	// brakeReaction is how long a writer may continue after a look.
	brakeReaction = time.Second
)

// Writer is a directory that running code can change.
type Writer struct {
	ID, Agent      string
	Bytes, Entries int64
	// Measured is the time of those figures.
	Measured time.Time
	// Kill ends the code that writes there. Its files stay.
	Kill func(exitcause.Cause)
}

// Brake stops the writers that are about to fill the disk.
type Brake struct {
	Space   Space
	Writers func(context.Context) []Writer
	Log     *slog.Logger
}

func (w Writer) size(l upkeep.Limit) int64 {
	if l.Counts {
		return w.Entries
	}
	return w.Bytes
}

// sample is the state of the disk at one time.
type sample struct {
	at      time.Time
	limits  []upkeep.Limit
	writers map[string]growth // by ID; nil while there is no danger
}

// growth is a writer with its rates per second.
type growth struct {
	Writer
	bytes, entries float64
}

func (g growth) rate(l upkeep.Limit) float64 {
	if l.Counts {
		return max(g.entries, 0)
	}
	return max(g.bytes, 0)
}

// Run watches the disk until ctx ends.
func (b Brake) Run(ctx context.Context) {
	for last := (sample{}); pause.For(ctx, brakeEvery); {
		last = b.look(ctx, last)
	}
}

func (b Brake) look(ctx context.Context, last sample) sample {
	now := sample{at: time.Now()}
	now.limits, _ = b.Space.Limits(ctx) // admission reports this error
	for i, l := range now.limits {
		if l.Store || len(last.limits) != len(now.limits) {
			continue
		}
		free, elapsed := float64(l.Left+l.Reserve), now.at.Sub(last.at)
		fall := float64(last.limits[i].Left-l.Left) / elapsed.Seconds()
		belowHalfAfter := func(d time.Duration) bool { return free-fall*d.Seconds() < float64(l.Reserve/2) }
		if !belowHalfAfter(brakeLead) || !fillsSoon(l, fall) {
			continue
		}
		if now.writers == nil {
			now.writers = growthSince(last.writers, b.Writers(ctx))
		}
		// The next look can take as long as the last one, and measures the writers twice.
		if !belowHalfAfter(brakeReaction + elapsed + 2*time.Since(now.at)) {
			continue
		}
		if fastest := culprits(now.writers, l, fall); len(fastest) > 0 && b.stillFilling(ctx, i, now.writers) {
			for _, w := range fastest {
				b.Log.WarnContext(ctx, "writer stopped: it was filling the disk", "agent", w.Agent, "writer", w.ID, "limit", l.Text)
				w.Kill(causeOf(w, fastest, now.writers, l))
			}
			return sample{} // the fall so far says nothing about the others
		}
	}
	return now
}

// growthSince keeps the rate of a writer that was not measured again.
func growthSince(last map[string]growth, writers []Writer) map[string]growth {
	now := map[string]growth{}
	for _, w := range writers {
		g, known := last[w.ID]
		if seconds := w.Measured.Sub(g.Measured).Seconds(); known && seconds > 0 {
			g.bytes, g.entries = float64(w.Bytes-g.Bytes)/seconds, float64(w.Entries-g.Entries)/seconds
		}
		g.Writer = w
		now[w.ID] = g
	}
	return now
}

// culprits returns the writers to stop, so that the rest would not fill the disk within
// brakeHorizon. It repeatedly takes the fastest writer of the agent that writes most. It
// returns none if they explain less than half of the fall per second.
func culprits(writers map[string]growth, l upkeep.Limit, fall float64) (stop []Writer) {
	var growing []growth
	total, byAgent := 0.0, map[string]float64{}
	for _, w := range writers {
		if rate := w.rate(l); rate > 0 {
			growing = append(growing, w)
			total += rate
			byAgent[w.Agent] += rate
		}
	}
	if 2*total < fall {
		return nil
	}
	for len(growing) > 0 && fillsSoon(l, total) {
		worst := slices.MaxFunc(growing, func(a, b growth) int {
			return cmp.Or(cmp.Compare(byAgent[a.Agent], byAgent[b.Agent]), cmp.Compare(a.rate(l), b.rate(l)))
		})
		growing = slices.DeleteFunc(growing, func(w growth) bool { return w.ID == worst.ID })
		total -= worst.rate(l)
		byAgent[worst.Agent] -= worst.rate(l)
		stop = append(stop, worst.Writer)
	}
	return stop
}

// causeOf blames a writer whose own size explains the shortage: it exceeds the reserve, its
// share of the stopped writers is at least a quarter, and no writer that continues is larger.
func causeOf(w Writer, stopped []Writer, writers map[string]growth, l upkeep.Limit) exitcause.Cause {
	var total int64
	least := l.Reserve
	for _, other := range writers {
		if slices.ContainsFunc(stopped, func(s Writer) bool { return s.ID == other.ID }) {
			total += other.size(l)
		} else {
			least = max(least, other.size(l))
		}
	}
	if w.size(l) >= max(least, total/4) {
		return ending.Disk
	}
	return ending.HostDisk
}

// stillFilling spares writers that have finished, because stopping them frees nothing. A trickle,
// such as the journal's, does not count. Nor does a fall that the writers no longer explain.
func (b Brake) stillFilling(ctx context.Context, limit int, writers map[string]growth) bool {
	before, err := b.Space.Limits(ctx)
	if err != nil || !pause.For(ctx, brakeEvery) {
		return false
	}
	after, err := b.Space.Limits(ctx)
	if err != nil {
		return false
	}
	l, fallen := after[limit], before[limit].Left-after[limit].Left
	if !fillsSoon(l, float64(fallen)/brakeEvery.Seconds()) {
		return false
	}
	var grown int64
	for _, w := range b.Writers(ctx) {
		last, known := writers[w.ID]
		if known && w.Measured.After(last.Measured) {
			grown += max(w.size(l)-last.size(l), 0)
		} else {
			grown += int64(last.rate(l) * brakeEvery.Seconds())
		}
	}
	return 2*grown >= fallen
}

// fillsSoon reports whether a fall per second would use all free space within brakeHorizon.
func fillsSoon(l upkeep.Limit, fall float64) bool {
	return fall*brakeHorizon.Seconds() > float64(l.Left+l.Reserve)
}

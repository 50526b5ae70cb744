package loan

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"skerry.internal/internal/base/pause"
)

const (
	// quietAfter is the pause in the reads after which background work runs.
	quietAfter = time.Second
	// maxYield is how long one image's background work stops in all. It then only slows down, so that steady reads cannot keep it incomplete.
	maxYield = time.Minute
	// yieldStep is how often waiting work checks.
	yieldStep = 50 * time.Millisecond
)

// Pacer keeps the background copy of an image behind its reads. The zero value is ready.
type Pacer struct {
	// lastRead is in Unix nanoseconds.
	lastRead atomic.Int64

	// turn is held during a step, so that concurrent waits count once.
	turn    sync.Mutex
	yielded atomic.Int64
}

// NoteRead restarts the pause.
func (p *Pacer) NoteRead() { p.lastRead.Store(time.Now().UnixNano()) }

// Quiet reports whether background work would disturb no task.
func (p *Pacer) Quiet() bool { return p.idleFor() >= quietAfter }

func (p *Pacer) idleFor() time.Duration { return time.Since(time.Unix(0, p.lastRead.Load())) }

// Yield returns when background work may do its next step, or when that has become urgent.
func (p *Pacer) Yield(ctx context.Context, urgent func() bool) error {
	for !p.Quiet() && !urgent() && time.Duration(p.yielded.Load()) < maxYield && ctx.Err() == nil {
		counts := p.turn.TryLock()
		pause.For(ctx, yieldStep)
		if counts {
			p.yielded.Add(int64(yieldStep))
			p.turn.Unlock()
		}
	}
	// Unpacking can occupy all threads of a small host, and each read would then wait for a time slice.
	if p.idleFor() < yieldStep && !urgent() {
		p.turn.Lock()
		defer p.turn.Unlock()
		pause.For(ctx, 2*yieldStep/time.Duration(runtime.GOMAXPROCS(0)))
	}
	return ctx.Err()
}

package instances

import (
	"context"
	"slices"
	"sync"
	"time"
)

// slowPull is the time from which a wait for an image has probably gathered several starts.
const slowPull = 100 * time.Millisecond

// pulls keeps the order of the starts that wait for one copy of an image. The zero value is ready.
type pulls struct {
	mu     sync.Mutex
	starts map[pullKey][]*puller
}

type pullKey struct{ agent, runner, image string }

type puller struct {
	since time.Time
	done  chan struct{}
}

// enter returns a function that waits until the older starts have left.
func (p *pulls) enter(key pullKey, since time.Time) (awaitOlder func(context.Context), leave func()) {
	own := &puller{since, make(chan struct{})}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.starts == nil {
		p.starts = map[pullKey][]*puller{}
	}
	p.starts[key] = append(p.starts[key], own)
	awaitOlder = func(ctx context.Context) {
		for _, other := range p.older(key, since) {
			select {
			case <-other.done:
			case <-ctx.Done():
			}
		}
	}
	return awaitOlder, sync.OnceFunc(func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		close(own.done)
		if p.starts[key] = slices.DeleteFunc(p.starts[key], func(other *puller) bool { return other == own }); len(p.starts[key]) == 0 {
			delete(p.starts, key)
		}
	})
}

func (p *pulls) older(key pullKey, since time.Time) []*puller {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(p.starts[key]), func(other *puller) bool { return !other.since.Before(since) })
}

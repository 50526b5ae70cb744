package task

import (
	"maps"
	"sync"
	"time"

	"skerry.internal/internal/base/retry"
)

// Pool runs background jobs, at most one per id at a time.
type Pool struct {
	// Size limits the number of concurrent jobs. 0 means no limit.
	Size int
	// Retry is how long an id is skipped after its job failed.
	Retry time.Duration
	// MaxRetry, if set, is the limit up to which Retry doubles with each failure in a row.
	MaxRetry time.Duration

	wg     sync.WaitGroup
	mu     sync.Mutex
	busy   map[string]bool
	failed map[string]failure
}

type failure struct {
	until time.Time
	count int
}

// Go starts job unless its id is running or failed recently. full reports that
// only Size prevented the start.
func (p *Pool) Go(id string, job func() error) (started, full bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.busy == nil {
		p.busy, p.failed = map[string]bool{}, map[string]failure{}
	}
	if p.busy[id] || time.Now().Before(p.failed[id].until) {
		return false, false
	}
	if p.Size > 0 && len(p.busy) >= p.Size {
		return false, true
	}
	p.busy[id] = true
	count := p.failed[id].count + 1
	delete(p.failed, id)
	p.wg.Go(func() {
		err := job()
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.busy, id)
		if err != nil {
			maps.DeleteFunc(p.failed, func(_ string, f failure) bool { return time.Since(f.until) >= p.MaxRetry })
			delay := retry.Backoff{First: p.Retry, Max: max(p.Retry, p.MaxRetry)}.Delay(count)
			p.failed[id] = failure{time.Now().Add(delay), count}
		}
	})
	return true, false
}

// Wait waits for all running jobs.
func (p *Pool) Wait() { p.wg.Wait() }

// Idle reports whether no job is running.
func (p *Pool) Idle() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.busy) == 0
}

// Each calls fn for each item, at most limit at a time, and waits for all.
func Each[T any](items []T, limit int, fn func(i int, item T)) {
	slots := make(chan struct{}, limit)
	var all sync.WaitGroup
	for i, item := range items {
		slots <- struct{}{}
		all.Go(func() {
			defer func() { <-slots }()
			fn(i, item)
		})
	}
	all.Wait()
}

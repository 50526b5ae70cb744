package task

import (
	"maps"
	"sync"
	"time"
)

// Pool runs background jobs, at most one per id at a time.
type Pool struct {
	// Size limits the number of concurrent jobs. 0 means no limit.
	Size int
	// Retry is how long an id is skipped after its job failed.
	Retry time.Duration

	wg     sync.WaitGroup
	mu     sync.Mutex
	busy   map[string]bool
	failed map[string]time.Time
}

// Go starts job unless its id is running or failed recently. full reports that
// only Size prevented the start.
func (p *Pool) Go(id string, job func() error) (started, full bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.busy == nil {
		p.busy, p.failed = map[string]bool{}, map[string]time.Time{}
	}
	if p.busy[id] || time.Since(p.failed[id]) < p.Retry {
		return false, false
	}
	if p.Size > 0 && len(p.busy) >= p.Size {
		return false, true
	}
	p.busy[id] = true
	delete(p.failed, id)
	p.wg.Go(func() {
		err := job()
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.busy, id)
		if err != nil {
			maps.DeleteFunc(p.failed, func(_ string, at time.Time) bool { return time.Since(at) >= p.Retry })
			p.failed[id] = time.Now()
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

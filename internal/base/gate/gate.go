// Package gate keeps concurrent calls from outlasting the thing that they act on.
package gate

import "sync"

// Gate is open as a zero value. It is safe for concurrent use.
type Gate struct {
	mu     sync.Mutex
	closed bool
	calls  sync.WaitGroup
}

// Do calls f, unless Close has been called. Calls do not wait for each other.
func (g *Gate) Do(f func()) {
	if g.enter() {
		defer g.calls.Done()
		f()
	}
}

func (g *Gate) enter() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.closed {
		g.calls.Add(1)
	}
	return !g.closed
}

// Close returns when no f runs any more, so an f must not call it. It can be repeated.
func (g *Gate) Close() {
	g.mu.Lock()
	g.closed = true
	g.mu.Unlock()
	g.calls.Wait()
}

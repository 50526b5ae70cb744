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
	if g.Enter() {
		defer g.Leave()
		f()
	}
}

// Go is Do in a new goroutine. It reports whether it has started f.
func (g *Gate) Go(f func()) (started bool) {
	if !g.Enter() {
		return false
	}
	go func() {
		defer g.Leave()
		f()
	}()
	return true
}

// Enter begins a call that lasts until Leave. It returns false if Close has been called.
func (g *Gate) Enter() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.closed {
		g.calls.Add(1)
	}
	return !g.closed
}

// Leave ends a call for which Enter returned true.
func (g *Gate) Leave() { g.calls.Done() }

// Close returns when all calls have ended, so a call must not use it. It can be repeated.
func (g *Gate) Close() {
	g.mu.Lock()
	g.closed = true
	g.mu.Unlock()
	g.calls.Wait()
}

package mcphttp

import (
	"context"
	"net/http"
	"runtime"
	"slices"
	"sync"
	"time"
)

// mcpTurns shares out the reading and writing of the protocol's messages, which
// takes a processor: a flood from some must leave the others theirs. A caller has
// one turn at a time, all together have half of the processors, and next is who
// had least. While an API call runs or a client reads, the turn is another's.
type mcpTurns struct {
	mu      sync.Mutex
	free    int // turns that may begin now
	callers map[string]*mcpCaller
	now     time.Duration // what had who got the latest turn, from which newcomers count
	asked   uint64
}

// remembered is what somebody must have had before others to be known for a
// second after the latest request.
const remembered = time.Millisecond

// mcpCaller is one that has requests, or had long turns just now.
type mcpCaller struct {
	requests int
	waiting  []chan struct{} // closed when a turn is theirs
	since    time.Time       // of the turn that it has; zero: none
	had      time.Duration
	left     time.Time // when it had no request any more
	asked    uint64    // when it began to wait, for who had as much
}

func newMCPTurns() *mcpTurns {
	return &mcpTurns{free: max(1, runtime.GOMAXPROCS(0)/2), callers: make(map[string]*mcpCaller)}
}

// begin waits for a turn of the caller's. end must be called.
func (t *mcpTurns) begin(ctx context.Context, key string) (turn *mcpTurn, end func(), err error) {
	t.mu.Lock()
	c := t.callers[key]
	if c == nil {
		c = &mcpCaller{had: t.now}
		t.callers[key] = c
	}
	c.requests++
	t.mu.Unlock()
	turn = &mcpTurn{turns: t, caller: c}
	return turn, func() {
		turn.end()
		t.mu.Lock()
		defer t.mu.Unlock()
		if c.requests--; c.requests > 0 {
			return
		}
		c.left = time.Now()
		if c.had <= t.now+remembered {
			delete(t.callers, key)
		}
	}, turn.take(ctx)
}

// acquire waits for a turn, which release must end.
func (t *mcpTurns) acquire(ctx context.Context, c *mcpCaller) error {
	ready := make(chan struct{})
	t.mu.Lock()
	t.asked++
	if c.waiting = append(c.waiting, ready); len(c.waiting) == 1 {
		c.asked = t.asked
	}
	t.next()
	t.mu.Unlock()
	select {
	case <-ready:
		return nil
	case <-ctx.Done():
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if i := slices.Index(c.waiting, ready); i >= 0 {
		c.waiting = slices.Delete(c.waiting, i, i+1)
	} else { // it came at the same time
		t.finish(c)
	}
	return ctx.Err()
}

func (t *mcpTurns) release(c *mcpCaller) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.finish(c)
}

// finish ends the caller's turn. t.mu is held.
func (t *mcpTurns) finish(c *mcpCaller) {
	c.had += time.Since(c.since)
	c.since = time.Time{}
	t.free++
	t.next()
}

// next gives the turns that are free. t.mu is held.
func (t *mcpTurns) next() {
	for t.free > 0 {
		var c *mcpCaller
		for key, other := range t.callers {
			switch {
			case other.requests == 0 && time.Since(other.left) > time.Second:
				delete(t.callers, key)
			case len(other.waiting) > 0 && other.since.IsZero() && (c == nil || other.before(c)):
				c = other
			}
		}
		if c == nil {
			return
		}
		t.free--
		t.now = max(t.now, c.had)
		c.since = time.Now()
		close(c.waiting[0])
		c.waiting = c.waiting[1:]
		t.asked++
		c.asked = t.asked
	}
}

func (c *mcpCaller) before(other *mcpCaller) bool {
	return c.had < other.had || c.had == other.had && c.asked < other.asked
}

// mcpTurn is one request's.
type mcpTurn struct {
	turns  *mcpTurns
	caller *mcpCaller

	mu         sync.Mutex
	held, over bool

	callsMu sync.Mutex
	calls   int // API calls in flight
}

func (t *mcpTurn) take(ctx context.Context) error {
	if err := t.turns.acquire(ctx, t.caller); err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.over || t.held { // the request ended meanwhile, or makes several calls at once
		t.turns.release(t.caller)
		return nil
	}
	t.held = true
	return nil
}

func (t *mcpTurn) give() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.giveLocked()
}

func (t *mcpTurn) giveLocked() {
	if t.held {
		t.held = false
		t.turns.release(t.caller)
	}
}

// end gives the turn for good: a call whose client is gone may go on.
func (t *mcpTurn) end() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.over = true
	t.giveLocked()
}

type mcpTurnKey struct{}

// outOfTurn runs a call of a tool while another request goes on.
func outOfTurn(ctx context.Context, call func()) error {
	turn, _ := ctx.Value(mcpTurnKey{}).(*mcpTurn)
	if turn == nil {
		call()
		return nil
	}
	turn.callsMu.Lock()
	turn.calls++
	turn.give()
	turn.callsMu.Unlock()
	call()
	turn.callsMu.Lock()
	defer turn.callsMu.Unlock()
	// Only the last of concurrent calls takes the turn, or the others would wait for it forever.
	if turn.calls--; turn.calls > 0 {
		return nil
	}
	return turn.take(ctx)
}

// mcpWriter gives the turn when the answer is written: a client may read slowly.
type mcpWriter struct {
	http.ResponseWriter
	turn *mcpTurn
}

// Write implements http.ResponseWriter.
func (w mcpWriter) Write(p []byte) (int, error) {
	w.turn.give()
	return w.ResponseWriter.Write(p)
}

// Unwrap is for http.ResponseController.
func (w mcpWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

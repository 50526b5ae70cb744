package diskuse

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"sync"
	"time"

	"skerry.internal/proto/problem"
	"skerry.internal/runnerd/internal/host/health"
	"skerry.internal/runnerd/upkeep"
)

const (
	// measureWait is how long calls wait for a measurement before they use the last one.
	measureWait = 5 * time.Second
	// measurePause is the time between measurements of a steady disk, in multiples of their duration.
	measurePause = 10
)

// Space is the runner's free space. upkeep.Keeper implements it.
type Space interface {
	Limits(ctx context.Context) ([]upkeep.Limit, error)
	Refresh()
	Refused()
}

// Cache shrinks until enough returns true, and reports whether it has. It calls enough only after it has freed something.
type Cache func(ctx context.Context, enough func() bool) bool

// Guard admits agents' new work. It measures only when an agent may be near its margin.
type Guard struct {
	// Disk refuses everything while it fails. Set it before the first call.
	Disk *health.Disk

	space    Space
	log      *slog.Logger
	requests chan struct{}

	mu      sync.Mutex
	caches  []Cache
	last    measurement
	running chan struct{} // closed when the requested measurement is done; nil if there is none
	began   time.Time     // of that one
}

type measurement struct {
	uses    map[string]*Use  // nil before the first
	left    map[string]int64 // by limit, when it began
	expires time.Time
}

// NewGuard returns a guard that measures nothing before Run.
func NewGuard(space Space, log *slog.Logger) *Guard {
	return &Guard{space: space, log: log, requests: make(chan struct{}, 1)}
}

// Run measures on demand until ctx ends.
func (g *Guard) Run(ctx context.Context, measure func(context.Context, string) (map[string]*Use, error)) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-g.requests:
		}
		began := time.Now()
		limits, _ := g.space.Limits(ctx) // Admit reports this error
		uses, err := measure(ctx, "")
		if err != nil && ctx.Err() == nil {
			g.log.Warn("disk use not measured", "err", err)
		}
		g.mu.Lock()
		g.last.left, g.last.expires = leftOf(limits), time.Now().Add(measurePause*time.Since(began))
		if err == nil {
			g.last.uses = uses
		}
		close(g.running)
		g.running = nil
		g.mu.Unlock()
	}
}

func leftOf(limits []upkeep.Limit) map[string]int64 {
	left := map[string]int64{}
	for _, l := range limits {
		left[l.Text] = l.Left
	}
	return left
}

// AddCache adds a cache that Admit shrinks after those that were added earlier.
func (g *Guard) AddCache(c Cache) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.caches = append(g.caches, c)
}

// Admit refuses an agent's new work if the runner has too little space for that agent, even without its caches.
func (g *Guard) Admit(ctx context.Context, agent string) error {
	if err := g.Disk.Refusal(); err != nil {
		return err
	}
	if err := g.check(ctx, agent); !isRefusal(err) {
		return err
	}
	g.shrinkCaches(ctx, func() bool {
		g.Forget()
		g.space.Refresh()
		return !isRefusal(g.check(ctx, agent))
	})
	err := g.check(ctx, agent)
	if isRefusal(err) {
		g.space.Refused()
	}
	return err
}

func isRefusal(err error) bool {
	_, refused := errors.AsType[*problem.Error](err)
	return refused
}

func (g *Guard) shrinkCaches(ctx context.Context, enough func() bool) {
	g.mu.Lock()
	caches := g.caches
	g.mu.Unlock()
	for _, shrink := range caches {
		if ctx.Err() != nil || shrink(ctx, enough) {
			return
		}
	}
}

func (g *Guard) check(ctx context.Context, agent string) error {
	limits, err := g.space.Limits(ctx)
	if err != nil {
		return err
	}
	near, done, until := g.assess(limits, agent)
	if !near {
		return nil
	}
	if done != nil {
		select {
		case <-done:
		case <-time.After(time.Until(until)):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	g.mu.Lock()
	uses := g.last.uses
	g.mu.Unlock()
	if refusal(limits, uses, agent) == nil {
		return nil
	}
	g.space.Refresh() // the limits are cached, and the agent may just have freed space
	if limits, err = g.space.Limits(ctx); err != nil {
		return err
	}
	if refused := refusal(limits, uses, agent); refused != nil {
		return refused
	}
	return nil
}

// assess reports whether the agent would be refused if all growth since the last
// measurement were its own. If so, it requests a measurement unless the last is recent.
func (g *Guard) assess(limits []upkeep.Limit, agent string) (near bool, done <-chan struct{}, until time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.last.left == nil {
		g.last.left = leftOf(limits)
	}
	stale := time.Now().After(g.last.expires)
	for _, l := range limits {
		most, grown := g.last.uses[agent].share(l), g.last.left[l.Text]-l.Left
		if most = (share{most.used + max(grown, 0), max(most.replaced, grown)}); g.last.uses == nil {
			most.used = l.Used
		}
		if l.Left < most.margin(l) {
			near, stale = true, stale || max(grown, -grown) > max(l.Left, l.Low)/8
		}
	}
	if near && stale && g.running == nil {
		g.running, g.began = make(chan struct{}), time.Now()
		g.requests <- struct{}{}
	}
	return near, g.running, g.began.Add(measureWait)
}

// Explain sets the Refusal of freshly measured agents.
func (g *Guard) Explain(ctx context.Context, fresh map[string]*Use) {
	g.space.Refresh()                // the report also shows the current free space
	limits, _ := g.space.Limits(ctx) // without them there is nothing to explain
	all := map[string]*Use{}
	g.mu.Lock()
	maps.Copy(all, g.last.uses)
	g.mu.Unlock()
	maps.Copy(all, fresh)
	for agent, u := range fresh {
		if refused := refusal(limits, all, agent); refused != nil {
			u.Refusal = refused.Message + "; " + refused.Remedy
		}
	}
}

// Forget makes the next Admit that needs a measurement take a new one.
func (g *Guard) Forget() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.last.expires = time.Time{}
}

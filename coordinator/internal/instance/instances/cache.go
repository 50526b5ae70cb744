package instances

import (
	"maps"
	"sync"
	"time"
)

// maxCached limits the entries of a cache, whose keys agents choose.
const maxCached = 16 << 10

// agentKey is a name that one agent chose.
type agentKey struct{ agent, name string }

// cache is a map whose entries expire. The zero value is empty.
type cache[V any] struct {
	mu      sync.Mutex
	entries map[agentKey]cached[V]
}

type cached[V any] struct {
	value V
	until time.Time
}

func (c *cache[V]) get(key agentKey) (value V, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.entries[key]; time.Now().Before(e.until) {
		return e.value, true
	}
	return value, false
}

func (c *cache[V]) put(key agentKey, value V, life time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	if len(c.entries) >= maxCached {
		maps.DeleteFunc(c.entries, func(_ agentKey, e cached[V]) bool { return e.until.Before(now) })
		if len(c.entries) > maxCached/2 {
			c.entries = nil
		}
	}
	if c.entries == nil {
		c.entries = map[agentKey]cached[V]{}
	}
	c.entries[key] = cached[V]{value, now.Add(life)}
}

func (c *cache[V]) remove(key agentKey) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.entries, key)
}

func (c *cache[V]) forget(agent string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.entries, func(key agentKey, _ cached[V]) bool { return key.agent == agent })
}

package task

import (
	"maps"
	"slices"
	"sync"
)

// Registry tracks calls in flight by a key that many can share.
type Registry[T any] struct {
	mu    sync.Mutex
	byKey map[string]map[*T]bool
}

// Add tracks call until remove is called.
func (r *Registry[T]) Add(key string, call *T) (remove func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.byKey == nil {
		r.byKey = make(map[string]map[*T]bool)
	}
	if r.byKey[key] == nil {
		r.byKey[key] = make(map[*T]bool)
	}
	r.byKey[key][call] = true
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		if delete(r.byKey[key], call); len(r.byKey[key]) == 0 {
			delete(r.byKey, key)
		}
	}
}

// Keys lists the keys that have calls.
func (r *Registry[T]) Keys() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Collect(maps.Keys(r.byKey))
}

// Of lists the calls of a key.
func (r *Registry[T]) Of(key string) []*T {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Collect(maps.Keys(r.byKey[key]))
}
